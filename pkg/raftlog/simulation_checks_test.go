package raftlog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// oracle is what an observer of all nodes and clients knows.
type oracle struct {
	leaders  map[uint64]*process      // by term
	entries  map[uint64]*raftpb.Entry // that some node has applied, by index
	index    uint64                   // the newest of these
	position eventlog.Position        // as of that
	members  Members                  // as of that

	acknowledged []acknowledged
	refused      map[eventlog.BatchID]error            // also those that were dropped
	builtOn      map[eventlog.BatchID]eventlog.BatchID // of batches that were sent on a provisional one
	read         map[uint64]eventlog.Position          // the newest answer of each node
}

type acknowledged struct {
	key      string
	position eventlog.Position
}

func newOracle() oracle {
	return oracle{
		leaders: map[uint64]*process{}, entries: map[uint64]*raftpb.Entry{},
		refused: map[eventlog.BatchID]error{}, builtOn: map[eventlog.BatchID]eventlog.BatchID{},
		read: map[uint64]eventlog.Position{},
	}
}

// nextID returns the lowest id that no member has or had.
func (o *oracle) nextID() uint64 {
	id := uint64(len(o.members.Members) + 1)
	for _, removed := range o.members.Removed {
		if removed <= simMaxHosts { // else it was a witness
			id++
		}
	}
	return id
}

// violation is the panic that ends a run.
type violation string

func (w *world) failf(format string, args ...any) { panic(violation(fmt.Sprintf(format, args...))) }

// checkLeader: a term has one leader, which is elected once.
func (w *world) checkLeader(h *host, term uint64) {
	if p := w.oracle.leaders[term]; p != nil && p != h.process {
		w.failf("term %d has a second leader, node %d", term, h.id)
	}
	w.oracle.leaders[term] = h.process
}

// checkEntry: all nodes apply the same entry at an index.
func (w *world) checkEntry(h *host, e *raftpb.Entry) {
	if w.tracing {
		w.logf("%d applies %s", h.id, describeEntry(e))
	}
	other := w.oracle.entries[e.GetIndex()]
	if other != nil && (other.GetTerm() != e.GetTerm() || other.GetType() != e.GetType() || !bytes.Equal(other.Data, e.Data)) {
		w.failf("node %d applies %s, but another has applied %s", h.id, describeEntry(e), describeEntry(other))
	}
	w.oracle.entries[e.GetIndex()] = e
}

// noteApplied records what follows from the first application of an entry.
func (w *world) noteApplied(h *host, e *raftpb.Entry) {
	o := &w.oracle
	if e.GetIndex() <= o.index {
		return
	}
	before := o.members
	o.index, o.position, o.members = e.GetIndex(), h.log.behind.Head(), h.log.Members()
	for _, m := range o.members.Members {
		switch old, known := before.Member(m.ID); {
		case !known:
			w.seen[map[bool]string{true: "learner added", false: "voter added"}[m.Learner]]++
			w.after(w.scattered(2*simElection), w.hosts[m.ID-1].start)
		case old.Learner && !m.Learner:
			w.seen["learner promoted"]++
		}
	}
	w.noteWitness(before, o.members)
	if len(o.members.Members) < len(before.Members) {
		w.seen["member removed"]++
		if len(before.ids(false)) == 2 && len(o.members.ids(false)) == 1 {
			w.seen["two voters to one"]++
		}
	}
}

// recovered reports whether more than so many writes are acknowledged, every member has
// answered a read with the first of the further ones, and no node waits to leave.
func (w *world) recovered(acknowledged int) bool {
	o := &w.oracle
	if len(o.acknowledged) <= acknowledged {
		return false
	}
	for _, m := range o.members.Members {
		if w.hosts[m.ID-1].log == nil || o.read[m.ID] < o.acknowledged[acknowledged].position {
			return false
		}
	}
	return !slices.ContainsFunc(w.running(), func(h *host) bool { return h.log.node.farewell != nil })
}

// checkData: the nodes have the same batches as far as they have any, with every write
// that was acknowledged and none that was refused. Each lies on the batch on which it was built.
func (w *world) checkData() {
	var longest []string // keys, by position from 1
	for _, h := range w.running() {
		batches, err := h.log.behind.Tail(context.Background(), 0, 1<<20)
		h.must(err)
		for i, b := range batches {
			key := string(b.Records[0].Key)
			if i == len(longest) {
				longest = append(longest, key)
			}
			if longest[i] != key {
				w.failf("node %d has %s at position %d, but another has %s", h.id, key, i+1, longest[i])
			}
			if base, ok := w.oracle.builtOn[b.ID]; ok && batches[i-1].ID != base {
				w.failf("node %d has %s on %s, but it was built on another batch", h.id, key, longest[i-1])
			}
			if err := w.oracle.refused[b.ID]; err != nil {
				w.failf("node %d has %s, which was refused: %v", h.id, key, err)
			}
		}
	}
	for _, a := range w.oracle.acknowledged {
		if int(a.position) > len(longest) || longest[a.position-1] != a.key {
			w.failf("the write of %s was acknowledged at position %d, and is lost", a.key, a.position)
		}
	}
}

func (w *world) describe() string {
	var text strings.Builder
	for _, h := range w.hosts {
		fmt.Fprintf(&text, "\n%d: %s", h.id, h.describe())
	}
	return text.String()
}
