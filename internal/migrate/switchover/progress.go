package switchover

import (
	"context"
	"io/fs"
)

// Progress describes a migration that is running or was interrupted.
type Progress struct {
	Local bool // it has not finished on this machine

	// The rest is set only for several control planes.
	Step    string
	Back    bool     // it ends on etcd, unless it is canceled
	Pending []string // the nodes that have not finished; all of them while no datastore can tell
	Peers   []string // what each node runs
}

// ReadProgress returns nil unless the machine with this root is part of an unfinished migration.
func ReadProgress(ctx context.Context, root fs.FS) (*Progress, error) {
	j, err := readJournal(root)
	switch {
	case err != nil || j.Cluster == nil && !j.Unfinished:
		return nil, err
	case j.Cluster == nil:
		return &Progress{Local: true}, nil
	}
	c := (&Plan{Machine: new(Machine), journal: j}).cluster()
	p := &Progress{Local: j.Unfinished, Step: c.step(), Back: c.Back, Pending: c.pending(ctx)}
	if c.Stage == stageDecided {
		p.Back = !c.OnKeelson
	}
	if len(p.Pending) == 0 {
		return nil, nil
	}
	peers, _ := c.probePeers(ctx)
	for i, node := range c.Members {
		p.Peers = append(p.Peers, node.Name+" runs "+string(peers[i]))
	}
	return p, nil
}

func (c cluster) pending(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var keys map[string]string
	var ids map[string]uint64
	err := c.withStore(ctx, c.OnKeelson || c.Stage == stageVoted, func(ctx context.Context, s store) (err error) {
		if keys, _, err = s.read(ctx); err == nil {
			ids, err = s.memberIDs(ctx)
		}
		return err
	})
	return c.names(func(i int) bool {
		node := c.Members[i]
		pending := keys[keyPending+node.Name] == c.ID
		if c.Unfinished {
			return pending || i == c.Self || err != nil
		}
		return pending && ids[node.PeerURL] == c.MemberIDs[node.PeerURL]
	})
}

func (c cluster) step() string {
	switch c.Stage {
	case stageBegun:
		return "copy the data to " + c.Datastore(!c.Back)
	case stageDecided:
		return "start the API on " + c.Datastore(c.OnKeelson)
	default:
		return agreeText
	}
}
