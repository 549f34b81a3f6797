package continuous

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestTapSeesTurns: the batches of a turn reach the backup, but only once they are durable.
func TestTapSeesTurns(t *testing.T) {
	records := []eventlog.Record{{Kind: eventlog.KindPut, Key: []byte("k")}}
	for result, want := range map[error]int{nil: 2, eventlog.ErrUnknown: 0} {
		tap := NewTap(nil, 1<<20)
		turn := tap.Turns(func(_ context.Context, _ eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
			_, err := build([]eventlog.Batch{{Records: records}})
			return errors.Join(err, result)
		})
		err := turn(t.Context(), 0, func([]eventlog.Batch) (*eventlog.Batch, error) {
			return &eventlog.Batch{Base: 1, Records: records}, nil
		})
		if got := len(tap.following(0)); !errors.Is(err, result) || got != want {
			t.Errorf("after %v, the tap has %d batches, want %d", err, got, want)
		}
	}
}
