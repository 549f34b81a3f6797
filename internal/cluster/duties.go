package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/lease/duty"
)

const dutyService = "keelson.duty.v1.Duty"

// dutyNotes has the newest note of each node, this one included.
type dutyNotes struct {
	mu     sync.Mutex
	byNode map[uint64]postedNote // mu
}

type postedNote struct {
	duty.Note
	From     uint64 `json:"from"`
	received time.Time
}

func (d *dutyNotes) put(note postedNote) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byNode == nil {
		d.byNode = map[uint64]postedNote{}
	}
	note.received = time.Now()
	d.byNode[note.From] = note
}

func (d *dutyNotes) current() map[uint64]postedNote {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.byNode, func(_ uint64, note postedNote) bool { return time.Since(note.received) > duty.NoteTerm })
	return maps.Clone(d.byNode)
}

func (n *Node) serveDuties(s grpc.ServiceRegistrar) {
	raftpeer.Serve(s, dutyService, raftpeer.Method("Post", func(_ context.Context, note postedNote) (struct{}, error) {
		n.notes.put(note)
		return struct{}{}, nil
	}))
}

// Role returns the leadership, as the role that makes the backups.
func (n *Node) Role() duty.Role { return leaderRole{n} }

type leaderRole struct{ node *Node }

func (r leaderRole) Held() bool        { return r.node.newest().Status().Leads }
func (leaderRole) StandBack(time.Time) {} // Resign chooses the successor, and no election waits for backups

func (r leaderRole) Post(ctx context.Context, note duty.Note) error {
	n := r.node
	posted := postedNote{Note: note, From: n.id.Node}
	n.notes.put(posted)
	var posting errgroup.Group
	for _, m := range n.voters() {
		if conn := n.peers.ControlConn(m.ID); conn != nil {
			posting.Go(func() error { return raftpeer.Invoke(ctx, conn, "/"+dutyService+"/Post", posted, nil) })
		}
	}
	return posting.Wait()
}

// Notes leaves out followers that would hold up writes, and so would be deposed again.
func (r leaderRole) Notes(context.Context) (notes []duty.Note, _ error) {
	log := r.node.newest()
	for id, note := range r.node.notes.current() {
		eligible := id == log.Status().Leader || slices.Contains(log.Vitals().Successors, id)
		if eligible && id != r.node.id.Node {
			notes = append(notes, note.Note)
		}
	}
	return notes, nil
}

func (r leaderRole) Resign() {
	n := r.node
	log, notes := n.newest(), n.notes.current()
	successors := log.Vitals().Successors
	for id := range notes { // a node that has been slow for a moment is the second choice
		successors = append(successors, id)
	}
	i := slices.IndexFunc(successors, func(id uint64) bool { return notes[id].Outdoes(notes[n.id.Node].Note) })
	if i < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.set.ElectionTimeout)
	defer cancel()
	if err := log.MoveLeader(ctx, successors[i]); err != nil {
		n.log.WithError(err).Warn("handing the leadership to a node that can make backups failed")
	}
}
