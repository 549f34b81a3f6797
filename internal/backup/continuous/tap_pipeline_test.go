package continuous

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/testaid"
)

// fatedPipeline accepts every batch, and answers Await with fate.
type fatedPipeline struct {
	pipeline.Log
	fate error
}

func (*fatedPipeline) Send(context.Context, *eventlog.Batch) error    { return nil }
func (p *fatedPipeline) Await(context.Context, *eventlog.Batch) error { return p.fate }

// TestTapSeesOnlyDurableBatches: the backup gets the batch that has taken the position of a provisional one, and never that one.
func TestTapSeesOnlyDurableBatches(t *testing.T) {
	tap, log := NewTap(nil, 1<<20), &fatedPipeline{}
	tapped := tap.Pipeline(log)
	var last *eventlog.Batch
	for _, fate := range []error{pipeline.ErrDropped, eventlog.ErrUnknown, nil} {
		last = &eventlog.Batch{ID: eventlog.NewBatchID(), Records: []eventlog.Record{{Kind: eventlog.KindPut, Key: []byte("k")}}}
		testaid.Must(t, tapped.Send(t.Context(), last))
		if got := tap.following(0); len(got) > 0 {
			t.Fatalf("the tap has %d batches before any is durable", len(got))
		}
		log.fate = fate
		if err := tapped.Await(t.Context(), last); !errors.Is(err, fate) {
			t.Fatalf("Await: %v, want %v", err, fate)
		}
	}
	if got := tap.following(0); len(got) != 1 || got[0].id != last.ID {
		t.Errorf("the tap has %v, want only the batch %x", got, last.ID)
	}
}
