package switchover

import (
	"context"
	"io/fs"
	"slices"
	"strings"
)

// Progress describes a migration that is running or was interrupted.
type Progress struct {
	Local bool // it has not finished on this machine

	OnEtcd bool // Kubernetes runs on this node's etcd, so keelson is meant to be stopped

	// The rest is set only during a migration of several control planes.
	Step    string   // empty while the commands only wait for each other
	Back    bool     // a node that was interrupted will end on etcd, as far as that is known
	Pending []string // the nodes that have not finished; all of them while no datastore can tell
	Peers   []string // what each node runs
}

// ReadProgress returns nil unless the machine with this root is part of an unfinished migration, or runs on etcd.
// serving says that keelson answers there.
func ReadProgress(ctx context.Context, root fs.FS, serving bool) (*Progress, error) {
	j, err := readJournal(root)
	c := (&Plan{Machine: new(Machine), journal: j}).cluster()
	switch {
	case err != nil:
		return nil, err
	case j.Cluster == nil && j.Unfinished:
		return &Progress{Local: true}, nil
	case j.Cluster != nil:
		if p := c.progress(ctx); p != nil {
			return p, nil
		}
		if j.OnKeelson {
			return c.gathering(ctx, nil), nil
		}
	case j.OnKeelson, serving:
		return nil, nil
	}
	for _, d := range []distribution{kubeadm{c.Plan}, k3s{unit{Plan: c.Plan}}} {
		etcd := d.localEtcd()
		if _, err := fs.Stat(root, strings.TrimPrefix(etcd.Key, "/")); err == nil {
			return c.gathering(ctx, &etcd), nil
		}
	}
	return nil, nil
}

// gathering asks etcd, or with nil, keelson, whether any command waits for the others. No journal has that.
func (c cluster) gathering(ctx context.Context, etcd *etcdTLS) (p *Progress) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_ = c.connect(ctx, etcd, func(ctx context.Context, s store) (err error) { // status reports a datastore that is down
		keys, _, err := s.read(ctx)
		if err != nil {
			return err
		}
		move := c.clusterMove
		if etcd != nil {
			p, move = &Progress{OnEtcd: true}, new(clusterMove)
			list, err := s.MemberList(ctx)
			if err != nil {
				return err
			}
			move.Members, _, _ = sortMembers(list.Members, 0) // no command waits in a cluster that it refuses
		}
		if absent := move.absent(keys); len(absent) > 0 && len(absent) < len(move.Members) {
			p = &Progress{OnEtcd: etcd != nil, Back: etcd == nil, Pending: absent}
		}
		return nil
	})
	return p
}

func (c cluster) progress(ctx context.Context) *Progress {
	p := &Progress{Local: c.Unfinished, OnEtcd: !c.Unfinished && !c.OnKeelson, Step: c.step(), Back: !c.OnKeelson, Pending: c.pending(ctx)}
	if len(p.Pending) == 0 {
		return nil
	}
	peers, _ := c.probePeers(ctx)
	for i, node := range c.Members {
		p.Peers = append(p.Peers, node.Name+" runs "+string(peers[i]))
	}
	if c.Stage == stageCopied || c.Stage == stageVoted {
		p.Back = c.Back || slices.Contains(peers, runsEtcd)
	}
	return p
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
