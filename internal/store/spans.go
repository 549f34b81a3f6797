package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/keelson-io/keelson/internal/base/tracing"
)

// batchTrace records the committer's phases for one batch. Each traced request builds its
// spans from it on its own goroutine, so a thousand traced requests cost the committer no
// more than one. It is nil if no request is traced.
type batchTrace struct {
	requests int // in the batch

	mu     sync.Mutex
	phases []phase // mu; each ends when the next one begins, the last one with the batch
}

type phase struct {
	name  string
	began time.Time
}

// newBatchTrace returns the trace of a new batch and attaches it to the traced requests.
func newBatchTrace(requests []*request) *batchTrace {
	var st *batchTrace
	for _, r := range requests {
		if !r.traced {
			continue
		}
		if st == nil {
			st = &batchTrace{requests: len(requests)}
		}
		r.batchTrace.Store(st)
	}
	return st
}

func (st *batchTrace) begin(name string) {
	if st == nil {
		return
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.phases = append(st.phases, phase{name, time.Now()})
}

// beginAppend starts the phase that makes the batch durable. A batch without changes only
// needs a fence.
func (st *batchTrace) beginAppend(ev *evaluation) {
	if len(ev.records) == 0 {
		st.begin("fence")
	} else {
		st.begin("append")
	}
}

// recordSpans records the spans of r, which was submitted at begun. The last phase ends
// now: either r is done, or the caller has given up.
func (r *request) recordSpans(ctx context.Context, begun time.Time) {
	now := time.Now()
	st := r.batchTrace.Load()
	if st == nil {
		tracing.Record(ctx, "queue", begun, now)
		return
	}
	st.mu.Lock()
	all := append(slices.Clone(st.phases), phase{began: now})
	st.mu.Unlock()
	tracing.Record(ctx, "queue", begun, all[0].began)
	for i, s := range all {
		if i+1 < len(all) {
			tracing.Record(ctx, s.name, s.began, all[i+1].began, attribute.Int("requests", st.requests))
		}
	}
}
