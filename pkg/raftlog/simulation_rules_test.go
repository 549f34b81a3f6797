package raftlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/testaid"
)

// A scenario begins with a healthy cluster in which a leads and b follows, while clients write and
// read. It must pass, and fail in one of the expected ways if the nodes break its rule.
type scenario struct {
	rule     int
	name     string
	failures []string
	play     func(w *world, a, b *host)
}

var (
	dataLoss = []string{"stale read", "but another has", "is lost", "has committed"}
	outage   = []string{"timed out waiting for writes", "no progress"}
)

// Rule 17 has no scenario: the proxy cannot run with two peers. TestWitnessMembers covers it.
var scenarios = []scenario{
	{1, "an unpin lands after the next pin", dataLoss, lateUnpin},
	{2, "an unpin matches the next pin", dataLoss, lateUnpin},
	{3, "a winner forgets its term", []string{"second leader"}, forgottenTerm},
	{4, "the peer of a pinned leader campaigns", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		w.wait(6 * simElection)
	}},
	{5, "a pinned node wins a vote and crashes", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		term := w.record().Term
		a.crash(true)
		a.start()
		w.await("the vote", func() bool { return w.record().Term > term })
		a.crash(true)
		w.wait(8 * simElection)
	}},
	{6, "a deposed leader wakes up", dataLoss, func(w *world, a, b *host) {
		w.deposeAsleep(a, b)
		w.wait(4 * simElection)
	}},
	{7, "the witness has voted for a node that died", outage, func(w *world, a, b *host) {
		term := a.log.Status().Term
		w.cut(a, b)
		a.access.down = forever
		w.await("the vote", func() bool { return w.record().Term > term })
		b.crash(true)
		a.access.down = 0
		w.progress()
	}},
	{8, "a pinned leader is elected again", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		w.rejoin(a, b)
		w.transfer(a, b)
		w.transfer(b, a)
		w.progress()
		w.cut(a, b)
		w.wait(8 * simElection)
	}},
	{9, "the peer has an entry that the pinned leader loses", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		w.rejoin(a, b)
		w.await("an idle disk", func() bool { return len(a.writes) == 0 && !a.appending() })
		a.disk.stalled = forever
		w.wait(2 * simTick)
		a.writes = nil
		a.crash(true)
		w.cut(a, b)
		b.access.down = forever
		a.start()
		w.progress()
	}},
	{10, "a deposed leader waits for a slow witness", []string{"stale read"}, func(w *world, a, b *host) {
		a.access.held = forever
		w.deposeAsleep(a, b)
		w.wait(4 * simElection)
	}},
	{11, "the peer is cut off during an unpin", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		w.pauseWrites()
		w.share.onRequest = func(h *host, swap *witness.Record) {
			if h == a && swap == nil {
				w.share.onRequest, a.access.held, w.plan.readOnly = nil, w.now+simTick, false
				w.cut(a, b)
			}
		}
		clear(w.links)
		w.await("the unpin", func() bool { return !a.log.node.pinned() })
		w.wait(simTick / 4)
		a.crash(true)
		w.wait(8 * simElection)
	}},
	{12, "a pin lands and its answer is lost", outage, func(w *world, a, b *host) {
		w.share.onRequest = func(_ *host, swap *witness.Record) {
			if swap != nil {
				w.share.onRequest, a.access.deaf = nil, w.now+simTick
			}
		}
		w.link(b.id, a.id).cut = forever
		w.await("the pin", func() bool { return w.record().Pin == a.id })
		clear(w.links)
		w.wait(12 * simElection)
		a.crash(true)
		w.progress()
	}},
	{13, "a follower restarts", []string{"deposed"}, func(w *world, a, b *host) {
		term := w.record().Term
		w.link(a.id, b.id).cut = w.now + 2*simTick
		b.crash(true)
		w.wait(2 * w.plan.latency) // a message in flight would tell it of the leader
		b.start()
		if w.wait(2 * simElection); w.record().Term > term && w.record().Vote == b.id {
			w.failf("a healthy leader was deposed")
		}
	}},
	{13, "the witness is slower than a campaign", outage, func(w *world, a, b *host) {
		w.share.onRequest = func(h *host, _ *witness.Record) { h.access.held = w.now + 2*simElection }
		a.crash(false)
		w.progress()
	}},
	{14, "the peer's disk stalls", outage, func(w *world, _, b *host) {
		b.disk.stalled = forever
		w.progress()
	}},
	{15, "a leader inherits its own removal", outage, inheritedRemoval},
	{16, "the peer of a pinned leader has not mounted the share", dataLoss, func(w *world, a, b *host) {
		w.runAlone(a, b)
		b.access.unmounted = forever
		w.wait(8 * simElection)
	}},
}

// TestWitnessRules plays each scenario with all rules, and without the one that it is about.
func TestWitnessRules(t *testing.T) {
	for i, s := range scenarios {
		if i%Sparse != 0 {
			continue
		}
		t.Run(fmt.Sprint(s.rule, " ", s.name), func(t *testing.T) {
			play := func(omit int) string {
				w, failure := runWorld(t, 1, testaid.Replays(), func(w *world) { w.play(s, omit) })
				t.Logf("without rule %d: %v\n%s", omit, failure, strings.Join(w.trace, "\n"))
				return fmt.Sprint(failure)
			}
			if failure := play(0); failure != "<nil>" {
				t.Fatalf("with all rules: %s", failure)
			}
			failure := play(s.rule)
			for _, want := range s.failures {
				if strings.Contains(failure, want) {
					return
				}
			}
			t.Errorf("without the rule: %s; want one of %q", failure, s.failures)
		})
	}
}

// TestWitnessMembers replaces a dead node beside a pinned leader, and grows to three nodes. The
// oracle fails if the witness ever has more than two voting nodes beside it (rule 17).
func TestWitnessMembers(t *testing.T) {
	play := func(w *world, a, b *host) {
		change := func(want string, fn func(context.Context, *Log) error) {
			for try := 0; w.oracle.members.describe() != want; try++ {
				if try == 20 {
					w.failf("the members are %s, want %s", w.oracle.members.describe(), want)
				}
				a.do(func() { a.call(simTick, fn, func(error) {}) })
				w.wait(simTick)
			}
			w.progress()
		}
		grow := func(learner, voter string) {
			m := w.newHost().member()
			m.Learner = true
			change(learner, func(ctx context.Context, l *Log) error { return l.AddMember(ctx, m) })
			w.wait(4 * simElection)
			change(voter, func(ctx context.Context, l *Log) error { return l.PromoteMember(ctx, m.ID) })
		}
		b.crash(true)
		b.removed = true
		w.progress()
		change("2 witness", func(ctx context.Context, l *Log) error { return l.RemoveMember(ctx, b.id, roster.Roster{}) })
		grow("2 (3) witness", "2 3 witness")
		w.settle()
		grow("2 3 (4) witness", "2 3 4")
		if _, err := w.oracle.members.after(raftpb.ConfChangeAddNode, witnessChange(99)); !errors.Is(err, errCrowded) {
			w.failf("a witness beside three nodes: %v", err)
		}
	}
	mustPlay(t, play)
}

// TestWitnessSlowPeer: a pinned leader does not outrun a peer with a slower disk for good.
func TestWitnessSlowPeer(t *testing.T) {
	play := func(w *world, a, b *host) {
		w.runAlone(a, b)
		w.wait(2 * simElection)
		b.ailment.sync = 50 * time.Millisecond
		clear(w.links)
		w.settle()
	}
	mustPlay(t, play)
}

// TestWitnessFormats: the entry, the snapshot and the mark each have what makes a version without
// witnesses refuse them. This version finds no damage in such a mark.
func TestWitnessFormats(t *testing.T) {
	play := func(w *world, _, b *host) {
		for _, e := range w.oracle.entries {
			if bytes.Contains(e.Data, []byte(`"witness"`)) != (e.GetType() == raftpb.EntryConfChangeV2) {
				w.failf("entry %s has the type %v", describeEntry(e), e.GetType())
			}
		}
		var snapshot bytes.Buffer
		if b.must(b.log.WriteSnapshot(context.Background(), &snapshot)); bytes.HasPrefix(snapshot.Bytes(), []byte(snapshotMagic)) {
			w.failf("a snapshot begins like one without a witness")
		}
		w.plan.markEvery = 1
		b.crash(false)
		b.start()
		for b.log.node.disk.members.Witness == nil {
			w.progress()
			b.must(b.log.Checkpoint(context.Background()))
			w.progress()
			b.must(b.shutDown())
			_, err := Inspect(b.dir())
			b.must(err)
			if b.start(); w.now > time.Minute {
				w.failf("no mark has the witness")
			}
		}
		with, _ := markFile{Members: b.log.Members()}.checksum()
		if without, _ := (markFile{Members: Members{Members: b.log.Members().Members}}).checksum(); with == without {
			w.failf("the checksum of a mark does not cover the witness")
		}
	}
	mustPlay(t, play)
}

func mustPlay(t *testing.T, play func(w *world, a, b *host)) {
	t.Helper()
	if w, failure := runWorld(t, 1, false, func(w *world) { w.play(scenario{play: play}, 0) }); failure != nil {
		t.Errorf("at %v: %v", w.now, failure)
	}
}

func witnessChange(id uint64) change { return change{Witness: &witness.Member{ID: id}} }

func (w *world) play(s scenario, omit int) {
	const ms = time.Millisecond
	w.plan = plan{size: 2, markEvery: 1000, latency: ms, syncTime: ms, writes: 25 * ms, changes: forever, transfers: forever}
	w.share = share{latency: ms, omit: omit}
	w.healed = true // only the scenario causes faults
	w.foundWithWitness()
	w.settle()
	a, b := w.hosts[1], w.hosts[0] // the lower ID campaigns sooner
	if a.state != raft.StateLeader {
		w.transfer(b, a)
	}
	w.progress()
	s.play(w, a, b)

	w.share.onRequest, w.plan.readOnly = nil, false
	for _, h := range w.hosts {
		if h.log != nil && h.disk.stalled == forever {
			h.crash(true)
		}
		h.access = access{}
		h.start()
	}
	w.recover()
}

func (w *world) transfer(from, to *host) {
	from.do(func() {
		from.call(simElection, func(ctx context.Context, l *Log) error { return l.MoveLeader(ctx, to.id) }, func(error) {})
	})
	w.await("the new leader", func() bool { return to.state == raft.StateLeader && from.log.Status().Leader == to.id })
}

// pauseWrites waits until both nodes have the same log.
func (w *world) pauseWrites() {
	w.plan.readOnly = true
	w.wait(simTick)
}

// runAlone makes a pin the witness at an entry that b has, and then write without b.
func (w *world) runAlone(a, b *host) {
	w.pauseWrites()
	w.cut(a, b)
	w.await("the pin", a.log.node.pinned)
	w.plan.readOnly = false
	w.progress()
}

// rejoin lets b catch up, while a is still pinned.
func (w *world) rejoin(a, b *host) {
	clear(w.links)
	last := a.log.LastIndex()
	w.await("the peer", func() bool { return b.log.Status().Applied > last })
}

// deposeAsleep pauses a until b has been elected and has written, and keeps them apart.
func (w *world) deposeAsleep(a, b *host) {
	w.pauseWrites()
	w.cut(a, b)
	a.loop.stalled = w.now + 6*simElection
	w.plan.readOnly = false
	w.progress()
	w.wait(a.loop.stalled - w.now)
}

// lateUnpin holds an unpin back until the leader has pinned the same entry again, and written.
func lateUnpin(w *world, a, b *host) {
	w.pauseWrites()
	w.cut(a, b)
	w.await("the pin", a.log.node.pinned)
	clear(w.links)
	w.share.onRequest = func(_ *host, swap *witness.Record) {
		if swap != nil {
			w.share.onRequest, a.access.held = nil, w.now+4*simElection
			w.after(0, func() { a.access.held = 0 })
		}
	}
	w.await("the unpin", func() bool { return w.share.onRequest == nil })
	w.cut(a, b)
	w.await("the second pin", a.log.node.pinned)
	w.plan.readOnly = false
	w.wait(12 * simElection)
}

// forgottenTerm lets a candidate collect the votes of its peer and the witness while its own disk
// stalls, and campaign again after a power cut.
func forgottenTerm(w *world, a, b *host) {
	w.pauseWrites()
	w.cut(a, b)
	a.access.down, b.access.down = forever, forever
	w.wait(6 * simElection)
	clear(w.links)
	a.access.down, b.access.down = 0, 0
	w.await("a candidate", func() bool { return a.state == raft.StateCandidate || b.state == raft.StateCandidate })
	if b.state == raft.StateCandidate {
		a, b = b, a
	}
	a.disk.stalled = forever
	w.wait(simTick / 2)
	a.writes = nil
	a.crash(true)
	w.cut(a, b)
	b.access.down = forever
	a.start()
	w.wait(8 * simElection)
}

// inheritedRemoval leaves b, and only b, with the entry that removes it.
func inheritedRemoval(w *world, a, b *host) {
	w.pauseWrites()
	last := b.log.LastIndex()
	a.disk.stalled = forever
	a.do(func() {
		a.call(0, func(ctx context.Context, l *Log) error { return l.RemoveMember(ctx, b.id, roster.Roster{}) }, func(error) {})
	})
	w.await("the removal", func() bool { return b.log.LastIndex() > last })
	a.writes = nil
	a.crash(true)
	w.wait(8 * simElection)
}
