package sqllog

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// valuesRows is how many records one query asks for.
	valuesRows = 1000
	// fewValues is how many records a caller may add to a shared query.
	fewValues = 16
)

// Values reads the values of records. While all connections are busy, callers that need
// few values share a query: a query costs several times as much as one more row.
type Values struct {
	Life    *Life
	Readers chan struct{} // has a token for each connection that a long read uses
	Fetch   func(context.Context, *Fetch) error

	shared Calls[sharedValues]
}

// sharedValues has the seqs of several callers, and then their values.
type sharedValues struct {
	seqs   []int64
	values [][]byte
}

// Read is Values of eventlog.Log. A record that is not a put has nil.
func (v *Values) Read(ctx context.Context, seqs []int64) ([][]byte, error) {
	if err := errors.Join(v.Life.Check(), ctx.Err()); err != nil {
		return nil, err
	}
	if len(seqs) > fewValues || len(v.Readers) < cap(v.Readers) {
		return v.query(ctx, seqs)
	}
	var at int
	all, err := v.shared.Join(ctx, v.Life, func(all *sharedValues) {
		at, all.seqs = len(all.seqs), append(all.seqs, seqs...)
	}, func(all *sharedValues) (err error) {
		all.values, err = v.query(context.Background(), all.seqs)
		return err
	})
	if errors.Is(err, eventlog.ErrCompacted) || errors.Is(err, eventlog.ErrCorrupt) {
		return v.query(ctx, seqs) // the record may be another caller's
	}
	if err != nil {
		return nil, err
	}
	return slices.Clone(all.values[at : at+len(seqs)]), nil
}

// query waits for a connection, and returns the values of seqs in their order.
func (v *Values) query(ctx context.Context, seqs []int64) ([][]byte, error) {
	select {
	case v.Readers <- struct{}{}:
		defer func() { <-v.Readers }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	values := make(map[int64][]byte, len(seqs))
	todo := slices.Clone(seqs)
	slices.Sort(todo)
	for todo = slices.Compact(todo); len(todo) > 0; {
		f := Fetch{Seqs: todo[:min(len(todo), valuesRows)], Limit: eventlog.ReadBytes}
		if err := v.Fetch(ctx, &f); err != nil {
			return nil, err
		}
		for i := range f.Records {
			values[f.Records[i].Seq] = f.Records[i].Value
		}
		todo = todo[len(f.Records):]
	}
	result, taken := make([][]byte, len(seqs)), make(map[int64]bool, len(seqs))
	for i, seq := range seqs {
		if result[i] = values[seq]; taken[seq] {
			result[i] = bytes.Clone(result[i])
		}
		taken[seq] = true
	}
	return result, nil
}

// Fetch is a query for records. A driver calls Begin before each try, Add for each row, and
// End.
type Fetch struct {
	Seqs  []int64 // sorted
	Limit int     // the database returns no more rows once it has returned so many bytes
	Gaps  bool    // some of the records may be missing; else that is ErrGap

	Records []eventlog.Record // in order of seq

	bytes int
}

// Begin forgets what was added.
func (f *Fetch) Begin() { f.Records, f.bytes = nil, 0 }

// Add takes the next row, which the database counts as so many bytes. It keeps the row's key
// and value.
func (f *Fetch) Add(row *eventlog.Row, bytes int) error {
	if n := len(f.Records); !f.Gaps && (n == len(f.Seqs) || row.Seq != f.Seqs[n]) {
		return ErrGap
	}
	r, err := row.Record()
	if err != nil {
		return err
	}
	f.Records = append(f.Records, r)
	f.bytes += bytes
	return nil
}

// End returns ErrGap if there should have been more rows.
func (f *Fetch) End() error {
	if !f.Gaps && len(f.Records) < len(f.Seqs) && f.bytes < f.Limit {
		return ErrGap
	}
	return nil
}

// Missing is the seq of the record that is missing after ErrGap.
func (f *Fetch) Missing() int64 { return f.Seqs[min(len(f.Records), len(f.Seqs)-1)] }

// Rest are the seqs that the database has not come to.
func (f *Fetch) Rest() []int64 {
	if f.bytes < f.Limit || len(f.Records) == 0 {
		return nil
	}
	last := f.Records[len(f.Records)-1].Seq
	return f.Seqs[sort.Search(len(f.Seqs), func(i int) bool { return f.Seqs[i] > last }):]
}
