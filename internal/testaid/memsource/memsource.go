// Package memsource is a snapshot.Source in memory.
package memsource

import (
	"context"

	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// Source has the state Summary and the records Log.
type Source struct {
	Summary snapshot.State
	Log     []eventlog.Record
}

// State implements snapshot.Source.
func (s *Source) State() snapshot.State { return s.Summary }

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
