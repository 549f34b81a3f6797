// Package snapshot moves whole data from a [Source], which has it at one revision, to a
// [Sink]. keelson's logs, files in etcd's format, a running etcd and kine's table are
// sources, sinks or both; each is a package below this one. All combinations use the same
// [Copy].
//
// Store.Export takes one state and reads its records from the log. Any mismatch between the two is damage. The index knows all sizes, so
// the pages of etcd's file format can be numbered in advance, and the snapshot is streamed without a temporary file. Compactions continue
// meanwhile, but their records stay in the log until the snapshot is done.
//
// Snapshots and all other large files are written through internal/base/paced, so that commits do not queue behind them. A test of the
// source lists the exceptions. The nodes of a cluster make their scheduled snapshots one at a time (internal/cluster/snapshotlock).
package snapshot

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// MaxTTL is the longest TTL of a lease in seconds, the same as in etcd: 285 years.
const MaxTTL = 9_000_000_000

// ErrInvalid: the data of a Source cannot come from a store, or a file has another
// format, is incomplete or damaged. Such data must not be used.
var ErrInvalid = errors.New("snapshot: invalid")

// Source has data at one revision. It is used by one goroutine.
type Source interface {
	// State always returns the same.
	State() mvcc.State

	// Records calls fn with every version of every key in order of revision, including
	// tombstones. These are records of KindPut, with their values, and KindDelete,
	// without Seq and Position. A record and its memory are valid only until fn returns.
	// An error of fn ends Records and is returned. Records may be called again.
	Records(ctx context.Context, fn func(*eventlog.Record) error) error

	// Close releases what the source holds.
	Close() error
}

// WithoutAuth returns src without its users and roles: everybody who reaches a server
// with the data may do everything.
func WithoutAuth(src Source) Source { return withoutAuth{src} }

type withoutAuth struct{ Source }

func (w withoutAuth) State() mvcc.State {
	state := w.Source.State()
	state.Auth = auth.State{}
	return state
}

// InUse returns src with State.InUse set.
func InUse(src Source) Source { return inUse{src} }

type inUse struct{ Source }

func (u inUse) State() mvcc.State {
	state := u.Source.State()
	state.InUse = true
	return state
}

// Sink is a place that data is written to. It is used by one goroutine. After a
// successful Begin, either Finish or Abort must be called.
type Sink interface {
	// Begin is the first call. It returns an error if the place must not be written to.
	// After an error nothing has changed.
	Begin(ctx context.Context, state mvcc.State) error

	// Add adds the next record of the source. It does not keep r.
	Add(ctx context.Context, r *eventlog.Record) error

	// Finish installs the added data in the place, and makes it durable. After an error
	// either nothing has changed, or every later use refuses the place until the copy is
	// repeated.
	Finish(ctx context.Context) error

	// Abort removes what was added.
	Abort() error
}

// Progress says how much Copy has copied.
type Progress struct{ Records, Bytes int64 }

// reportEvery is the number of records between two reports of Copy.
const reportEvery = 256

// Copy copies everything from src to dst, and returns how much it was. report, unless
// nil, gets the progress. Copy either finishes dst, or aborts it and returns an error.
// The error wraps ErrInvalid if no store can have the history of the source.
func Copy(ctx context.Context, dst Sink, src Source, report func(Progress)) (Progress, error) {
	if report == nil {
		report = func(Progress) {}
	}
	state := src.State()
	if err := dst.Begin(ctx, state); err != nil {
		return Progress{}, err
	}
	done, err := add(ctx, dst, src, state.Revision, report)
	if err == nil {
		err = dst.Finish(ctx)
	} else {
		err = errors.Join(err, dst.Abort())
	}
	if err != nil {
		return done, err
	}
	report(done)
	return done, nil
}

func add(ctx context.Context, dst Sink, src Source, newest int64, report func(Progress)) (done Progress, err error) {
	var c checker
	err = src.Records(ctx, func(r *eventlog.Record) error {
		if err := c.check(r, newest); err != nil {
			return err
		}
		done.Records++
		done.Bytes += int64(len(r.Key) + len(r.Value))
		if done.Records%reportEvery == 0 {
			report(done)
			if err := context.Cause(ctx); err != nil {
				return err
			}
		}
		return dst.Add(ctx, r)
	})
	return done, err
}

// checker refuses records that no store can have written.
type checker struct{ last eventlog.Revision }

func (c *checker) check(r *eventlog.Record, newest int64) error {
	last := c.last
	c.last = r.Revision
	switch {
	case r.Kind != eventlog.KindPut && r.Kind != eventlog.KindDelete:
		return fmt.Errorf("%w: a %v record among the versions of keys", ErrInvalid, r.Kind)
	case len(r.Key) == 0:
		return fmt.Errorf("%w: revision %v has no key", ErrInvalid, r.Revision)
	case !last.Less(r.Revision):
		return fmt.Errorf("%w: revision %v follows %v", ErrInvalid, r.Revision, last)
	case r.Revision.Main > newest:
		return fmt.Errorf("%w: revision %v is after the newest, %d", ErrInvalid, r.Revision, newest)
	case r.Kind == eventlog.KindPut && (r.Version < 1 || r.CreateRevision < 1 || r.CreateRevision > r.Revision.Main):
		return fmt.Errorf("%w: revision %v of key %q has version %d and create revision %d", ErrInvalid, r.Revision, r.Key, r.Version, r.CreateRevision)
	}
	return nil
}
