package sqllog

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// ErrReadOnly: a SnapshotLog does not do that.
var ErrReadOnly = errors.New("log: opened read-only")

// SnapshotLog is a log as it was when it was opened, beside instances that run: to be loaded
// and scanned. It changes nothing, so that a user who may only SELECT and a standby do. It
// is used by one goroutine.
type SnapshotLog struct {
	Reads Snapshot
	head  eventlog.Position
}

// Snapshot is one state of the database.
type Snapshot interface {
	// Load is Log.Load.
	Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error)

	// Scan reads the records up to seq through.
	Scan(through int64) eventlog.Scan

	// InUse reports whether servers use the data. If the user may not read that, it is
	// taken to be in use.
	InUse(ctx context.Context) bool

	Close() error
}

// newLogSource returns the data of r. The source owns r: its Close closes r, and so does an
// error of newLogSource.
func newLogSource(ctx context.Context, r *SnapshotLog, opt driver.SourceOptions) (snapshot.Source, error) {
	used := r.Reads.InUse(ctx)
	src, err := datalog.NewSource(ctx, r, opt.History, opt.Logger)
	if !used {
		return src, advice.Tag(err, driver.ErrIdle)
	} else if err != nil { // a restore must know this of damaged data, too
		return nil, advice.Tag(err, datalog.ErrInUse)
	}
	return snapshot.InUse(src), nil
}

var _ eventlog.Log = (*SnapshotLog)(nil)

// Load implements eventlog.Log.
func (r *SnapshotLog) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := r.Reads.Load(ctx, fn)
	r.head = head.Position
	return head, err
}

// Scan implements eventlog.Log, after Load.
func (r *SnapshotLog) Scan(_ context.Context, begin func(eventlog.Position) (int64, error)) (eventlog.Scan, error) {
	through, err := begin(r.head)
	if err != nil {
		return nil, err
	}
	return r.Reads.Scan(through), nil
}

// Head implements eventlog.Log.
func (r *SnapshotLog) Head(context.Context) (eventlog.Position, error) { return r.head, nil }

// Append refuses.
func (*SnapshotLog) Append(context.Context, *eventlog.Batch) error { return ErrReadOnly }

// Tail refuses.
func (*SnapshotLog) Tail(context.Context, eventlog.Position, int) ([]eventlog.Batch, error) {
	return nil, ErrReadOnly
}

// Values refuses.
func (*SnapshotLog) Values(context.Context, []int64, *eventlog.Loan) ([][]byte, error) {
	return nil, ErrReadOnly
}

// Records refuses.
func (*SnapshotLog) Records(context.Context, []int64) ([]eventlog.Record, []int64, error) {
	return nil, nil, ErrReadOnly
}

// Compact refuses.
func (*SnapshotLog) Compact(context.Context, []int64) error { return ErrReadOnly }

// Size implements eventlog.Log; it is not known.
func (*SnapshotLog) Size() eventlog.Size { return eventlog.Size{} }

// Defragment refuses.
func (*SnapshotLog) Defragment(context.Context, eventlog.Cleanup) error { return ErrReadOnly }

// Close implements eventlog.Log.
func (r *SnapshotLog) Close() error { return r.Reads.Close() }
