package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"

	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.opentelemetry.io/otel/attribute"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// fill is a key-value pair that waits for the value of record seq.
type fill struct {
	seq int64
	kv  *mvccpb.KeyValue
}

// valueFunc returns the values of records. The one of an evaluation does no I/O: if a
// value is not in memory, it fails with a needValues.
type valueFunc func(seqs []int64) ([][]byte, error)

// needValues says that an evaluation cannot go on without the values of seqs.
type needValues struct{ seqs []int64 }

func (e *needValues) Error() string {
	return fmt.Sprintf("store: %d values must be read before the request can be evaluated", len(e.seqs))
}

// values reads the values of records through the cache.
type values struct {
	cache  *valueCache
	log    eventlog.Log
	logger *logrus.Entry

	damaged damagedSet
}

const (
	// valuesPerRead bounds one call of Log.Values.
	valuesPerRead = 1000

	// maxParallelReads limits the concurrent log reads of one request. The client gets
	// nothing until all of them have finished.
	maxParallelReads = 4
)

// A list that is much larger than the cache would replace everything in it, and the
// next list would find nothing. So when the cache is full, a read of more than
// smallReadValues offers it only one in cacheSampleRate of the values that it had to read. Values that
// are read again and again are soon cached.
const (
	smallReadValues = 100
	cacheSampleRate = 4
)

// fill reads the values that fills wait for. ErrCompacted means that one of them has
// been deleted meanwhile. Others may have been filled.
func (v *values) fill(ctx context.Context, fills []fill) error {
	seqs := make([]int64, len(fills))
	for i, f := range fills {
		seqs[i] = f.seq
	}
	values := make([][]byte, len(seqs))
	err := v.readInto(ctx, seqs, values, nil)
	for i, value := range values {
		if value != nil {
			fills[i].kv.Value = value
		}
	}
	return err
}

// startFill runs fill in the background.
func (v *values) startFill(ctx context.Context, fills []fill) (wait func() error) {
	if len(fills) == 0 {
		return nothing
	}
	done := make(chan error, 1)
	go func() { done <- v.fill(ctx, fills) }()
	return sync.OnceValue(func() error { return <-done })
}

// read returns the values of records, none of them nil.
func (v *values) read(ctx context.Context, seqs []int64) ([][]byte, error) {
	values := make([][]byte, len(seqs))
	if err := v.readInto(ctx, seqs, values, nil); err != nil {
		return nil, err
	}
	return values, nil
}

// readInto reads the values of seqs into values. After an error some of them may be
// nil. Values that the cache has no room for may be in the memory of loan.
func (v *values) readInto(ctx context.Context, seqs []int64, values [][]byte, loan *eventlog.Loan) error {
	missing := v.cache.getAll(seqs, values)
	if len(missing) == 0 {
		return nil
	}
	ctx, span := tracing.Start(ctx, "read_values")
	defer span.End()
	if span.IsRecording() {
		span.SetAttributes(attribute.Int("values", len(missing)))
	}
	if len(missing) <= valuesPerRead {
		return v.readMissing(ctx, seqs, values, missing, loan)
	}
	// Each call then reads one part of the log, and not some records of every part.
	slices.SortFunc(missing, func(i, j int) int { return cmp.Compare(seqs[i], seqs[j]) })
	reads, failed := errgroup.WithContext(ctx)
	reads.SetLimit(min(runtime.GOMAXPROCS(0), maxParallelReads))
	for part := range slices.Chunk(missing, valuesPerRead) {
		loan := loan.Part()
		reads.Go(func() error {
			if err := failed.Err(); err != nil {
				return err
			}
			// Not under failed: canceling a query may cost the connection to the database.
			return v.readMissing(ctx, seqs, values, part, loan)
		})
	}
	return reads.Wait()
}

// readMissing is readInto for the indexes in missing, with one call of Log.Values.
func (v *values) readMissing(ctx context.Context, seqs []int64, values [][]byte, missing []int, loan *eventlog.Loan) error {
	wanted := make([]int64, len(missing))
	for i, at := range missing {
		wanted[i] = seqs[at]
	}
	if !v.cache.full() {
		loan = nil
	}
	read, err := v.log.Values(ctx, wanted, loan)
	if isDamage(err) {
		v.logger.WithError(err).Error("a value cannot be read, since its record is damaged" + hints.CheckValue)
		v.noteDamage(ctx, wanted)
	}
	if err != nil {
		return fromLogError(err)
	}
	for i, at := range missing {
		if read[i] == nil {
			read[i] = []byte{} // nil means not read
		}
		values[at] = read[i]
		if len(seqs) <= smallReadValues || !v.cache.full() || rand.IntN(cacheSampleRate) == 0 {
			v.cache.offer(wanted[i], read[i], loan != nil)
		}
	}
	return nil
}

// fillEach is fill, one by one. It returns the fills whose records are damaged, with
// their errors, and fills the others.
func (v *values) fillEach(ctx context.Context, fills []fill) (map[*mvccpb.KeyValue]error, error) {
	damaged := make(map[*mvccpb.KeyValue]error)
	for _, f := range fills {
		err := v.fill(ctx, []fill{f})
		switch {
		case isDamage(err):
			damaged[f.kv] = err
		case err != nil:
			return nil, err
		}
	}
	return damaged, nil
}

// isDamage reports whether err means that records are damaged, while the log as a whole
// still works.
func isDamage(err error) bool {
	return errors.Is(err, eventlog.ErrCorrupt) && !errors.Is(err, eventlog.ErrFailed)
}

// fromLogError converts an error from reading the log into a store error.
func fromLogError(err error) error {
	switch {
	case errors.Is(err, eventlog.ErrCompacted):
		return fmt.Errorf("%w: %w", ErrCompacted, err)
	case errors.Is(err, eventlog.ErrFailed), errors.Is(err, eventlog.ErrClosed):
		return fmt.Errorf("%w: %w", ErrStopped, err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, eventlog.ErrCorrupt):
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}
