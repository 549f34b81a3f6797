package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
)

// A node that applies an entry compares only its base with the head. So a batch that follows a provisional one would also be applied
// after another leader's batch at that position. It is therefore proposed only if the batch before it is certain: it is applied as
// it is if it is committed at all, and this leader's later entries are not committed without it.

const (
	// pipelineDepth is enough for a write to leave at once, whatever the distance between the nodes.
	pipelineDepth = 16
	longSync      = 20 * time.Millisecond
)

// sender implements pipeline.Log.
type sender struct {
	log *Log

	mu   sync.Mutex
	sent []*proposal // mu; oldest first
}

// Pipeline is for keelson's own use.
func (l *Log) Pipeline() pipeline.Log { return &sender{log: l} }

// Depth stops the pipeline while a sync takes long. If the disk hangs, the clients of proposed batches wait for it, whereas those
// in the store's queue go to the next leader.
func (s *sender) Depth() int {
	if s.log.node.vitals.syncs.Read(s.log.node.now()).Age > longSync {
		return 1
	}
	return pipelineDepth
}

func (*sender) Ready() bool { return false }

func (s *sender) Send(ctx context.Context, batch *eventlog.Batch) error {
	return s.log.exclusively(ctx, func() error {
		after, err := s.openBase(ctx)
		if err != nil {
			return err
		}
		base, err := s.log.checkBase(batch, after)
		if err != nil {
			return err
		}
		p, err := s.log.propose(batch, base)
		if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.sent = append(s.sent, p)
		return nil
	})
}

// openBase returns the proposal that the next batch follows, or nil if that is applied.
func (s *sender) openBase(ctx context.Context) (*proposal, error) {
	s.mu.Lock()
	var p *proposal
	if len(s.sent) > 0 {
		p = s.sent[len(s.sent)-1]
	}
	s.mu.Unlock()
	if p == nil || p.certain && !p.isDone() {
		return p, nil
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.log.ended:
		return nil, s.log.check()
	}
	if p.outcome != nil {
		return nil, pipeline.ErrDropped
	}
	return nil, nil
}

func (s *sender) Await(ctx context.Context, batch *eventlog.Batch) error {
	s.mu.Lock()
	var p *proposal
	if len(s.sent) > 0 {
		p = s.sent[0]
	}
	s.mu.Unlock()
	if p == nil || p.id != batch.ID {
		return fmt.Errorf("%w: batch %d is not the oldest provisional one", eventlog.ErrFailed, batch.Position())
	}
	switch err := s.log.await(ctx, p); {
	case errors.Is(err, eventlog.ErrUnknown):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", pipeline.ErrDropped, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent[0] = nil
	s.sent = s.sent[1:]
	return nil
}

func (s *sender) Rewind() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent = nil
}
