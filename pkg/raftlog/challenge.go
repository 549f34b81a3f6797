package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// This file connects a node's loop to the monitor of package slowleader, which has the rules.

var errCannotVote = errors.New("the witness cannot vote for this node")

// watchProgress is called by the loop once in a tick.
func (n *node) watchProgress() {
	now, s := n.now(), n.raw.BasicStatus()
	v := slowleader.View{Election: n.election, Self: s.ID, Leader: s.Lead, Voters: n.voters(), Synced: n.disk.lastSynced().Index}
	v.Overtaken = s.GetCommit() > v.Synced
	if link := n.witness.link.Load(); link != nil { // the witness acknowledges nothing that this node lacks
		v.Witness, v.Overtaken = link.ID, n.witnessView().Match > v.Synced
	}
	for _, p := range n.monitor.Tick(now, v, n.measure(now)) {
		n.probes.put(p)
	}
	n.vitals.view.Store(new(n.monitor.View()))
	n.challenge()
	if s.LeadTransferee != raft.None || !n.monitor.View().Resigns() || !n.actions.Allowed(jobs.SlowLeader) {
		return
	}
	if to, _ := n.successor(nil); to != 0 { // otherwise nobody answers
		n.raw.TransferLeader(to)
		n.actions.Took(jobs.SlowLeader, n.logger.WithField("to", formatID(to)), "a write to this node's disk hangs: handing the leadership over")
	}
}

// challenge campaigns against the leader if the monitor says so. It belongs to the loop.
func (n *node) challenge() {
	if !n.actions.Allowed(jobs.SlowLeader) {
		return
	}
	s, verdict := n.raw.BasicStatus(), n.monitor.Challenge(n.now())
	if verdict.Cause == "" || s.Lead != n.monitor.View().Leader || liveness.Confirms(n.view(), n.voters) {
		return
	}
	log := n.logger.WithFields(logrus.Fields{
		"leader":   formatID(s.Lead),
		"takes":    min(verdict.Wait, time.Hour).Round(time.Millisecond).String(),
		"expected": verdict.Offer.Round(time.Millisecond).String(),
	})
	n.actions.Took(jobs.SlowLeader, log, fmt.Sprintf("the leader holds up writes, because of %s: this node takes over", verdict.Cause))
	n.vitals.takeover.Store(&slowleader.Takeover{From: s.Lead, Term: s.GetTerm() + 1, Cause: verdict.Cause, At: n.now()})
	if link := n.witness.link.Load(); link != nil {
		link.proxy.Gone(s.Lead)
	}
	// After this message, nodes vote although they still hear the leader.
	_ = n.raw.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &s.Lead, To: &s.ID, Term: new(s.GetTerm())})
}

// followChallenge takes note of message m, which Raft has seen. A challenger skips the pre-vote, so
// it deposes the leader even if it cannot win. Whoever refuses it campaigns next. It belongs to the loop.
func (n *node) followChallenge(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgVote || len(m.GetContext()) == 0 {
		return
	}
	if s := n.raw.BasicStatus(); s.GetTerm() == m.GetTerm() && s.GetVote() != m.GetFrom() && s.Lead == raft.None {
		n.hurry(s.ID)
	}
}

// holdBack drops the pre-vote requests of a node that should not win. It belongs to the loop.
func (n *node) holdBack(messages []*raftpb.Message) []*raftpb.Message {
	return slices.DeleteFunc(messages, func(m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgPreVote && n.actions.Allowed(jobs.SlowLeader) && n.monitor.HoldsBack(n.now())
	})
}

// serveProbes sends the monitor's probes until ctx ends.
func (n *node) serveProbes(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.probes.wake:
		}
		for _, p := range n.probes.take() {
			running.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, slowleader.StallElections*n.election)
				defer cancel()
				report, err := n.probe(ctx, p)
				n.answerProbe(p, report, err)
			})
		}
	}
}

func (n *node) probe(ctx context.Context, p slowleader.Probe) (*slowleader.Report, error) {
	if link := n.witness.link.Load(); link != nil && link.ID == p.To {
		return nil, n.probeWitness(ctx, link)
	}
	return n.transport.Probe(ctx, p)
}

func (n *node) probeWitness(ctx context.Context, link *witnessLink) error {
	record, err := link.store.Read(ctx)
	if err != nil {
		return err
	}
	if record.Pin != 0 && record.Last.Term >= n.status.Load().Term {
		return errCannotVote
	}
	return record.Fenced()
}

// answerProbe hands the result of a probe to the monitor.
func (n *node) answerProbe(p slowleader.Probe, report *slowleader.Report, err error) {
	n.inputs.put(func(*raft.RawNode) {
		if err != nil {
			n.monitor.Failed(n.now(), p)
			return
		}
		n.monitor.Answered(n.now(), p, report)
		if p.Bytes > 0 {
			n.challenge()
		}
	})
}
