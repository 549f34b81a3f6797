package snapshottest

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// Source has the state Summary and the records Log.
type Source struct {
	Summary mvcc.State
	Log     []eventlog.Record
}

// State implements snapshot.Source.
func (s *Source) State() mvcc.State { return s.Summary }

// Close implements snapshot.Source.
func (s *Source) Close() error { return nil }

// Records implements snapshot.Source.
func (s *Source) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	for _, r := range s.Log {
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}
