package store

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// slowValues is a log whose reads each wait for their outcome. A value is its seq.
type slowValues struct {
	eventlog.Log
	began    atomic.Int64
	outcomes chan error
}

func (l *slowValues) Values(_ context.Context, seqs []int64, loan *eventlog.Loan) (values [][]byte, err error) {
	l.began.Add(1)
	err = <-l.outcomes
	for _, seq := range seqs {
		values = append(values, loan.Clone(fmt.Append(nil, seq)))
	}
	return values, err
}

// TestReadsOverlap: a long list has maxParallelReads reads under way, and begins no further one
// after a failure.
func TestReadsOverlap(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2 * maxParallelReads))
	seqs := make([]int64, 3*maxParallelReads*valuesPerRead)
	for i := range seqs {
		seqs[i] = int64(len(seqs) - i)
	}
	for _, c := range []struct {
		first, want error
		reads       int64
	}{{nil, nil, 3 * maxParallelReads}, {eventlog.ErrCompacted, ErrCompacted, maxParallelReads}} {
		synctest.Test(t, func(t *testing.T) {
			log := &slowValues{outcomes: make(chan error)}
			v := values{cache: newValueCache(10 * slotOverhead), log: log}
			got, done := make([][]byte, len(seqs)), make(chan error)
			go func() { done <- v.readInto(t.Context(), seqs, got, new(eventlog.Loan)) }()
			synctest.Wait()
			if n := log.began.Load(); n != maxParallelReads {
				t.Errorf("%d reads at once, want %d", n, maxParallelReads)
			}
			log.outcomes <- c.first
			synctest.Wait()
			close(log.outcomes)
			if err := <-done; !errors.Is(err, c.want) || log.began.Load() != c.reads {
				t.Fatalf("%v after %d reads, want %v after %d", err, log.began.Load(), c.want, c.reads)
			}
			for i, seq := range seqs {
				if c.want == nil && string(got[i]) != fmt.Sprint(seq) {
					t.Fatalf("record %d has the value %q", seq, got[i])
				}
			}
		})
	}
}
