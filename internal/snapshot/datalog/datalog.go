// Package datalog makes a keelson log from a snapshot, and a snapshot from a log, for
// every datastore.
//
// The log looks like that of a server that has seen the whole history. First leases are
// granted; then come the versions of the keys, with whole revisions in each batch, and
// last a compaction record. The same snapshot always makes the same log, batch by batch.
package datalog

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// A batch ends with the revision that reaches one of these limits.
const (
	batchRecords = 1000
	batchBytes   = 1 << 20
)

// maxRevision leaves more future revisions and versions than a store can use up.
const maxRevision = 1 << 62

// ErrExists: the place has data, which the sink must not replace.
var ErrExists = errors.New("there is data already")

// ErrInUse: a server uses the place.
var ErrInUse = errors.New("a server uses it")

// Target is a place for a new log. Each datastore has its own.
type Target interface {
	// Check returns the errors of Begin that can be found without changing anything.
	Check(ctx context.Context) error

	// Begin begins to make the log. The errors wrap ErrExists or ErrInUse, or are those
	// of the datastore. After an error nothing has changed.
	Begin(ctx context.Context) (Import, error)
}

// Import makes a log from records, all or nothing. Either Finish or Abort ends it.
type Import interface {
	// Base returns the position and the seq that the new log continues.
	Base() (eventlog.Position, int64)

	// Add adds the next record. id is the id of the batch that begins with this record,
	// or nil. Add does not keep r.
	Add(ctx context.Context, r *eventlog.Record, id *eventlog.BatchID) error

	// Finish installs the log in its place, with this head. It is durable on return. The
	// errors are those of snapshot.Sink's Finish.
	Finish(ctx context.Context, head eventlog.Head) error

	// Abort removes what was added.
	Abort() error
}

// Options are the options of a Sink.
type Options struct {
	// BumpRevision, if it is not 0, raises the revision by this number and compacts
	// everything up to the result. etcdutl does the same with --bump-revision and
	// --mark-compacted. Clients that have seen later revisions than the snapshot then
	// list again.
	BumpRevision int64
}

// Sink is a snapshot.Sink that makes a log.
type Sink struct {
	opt Options
	to  Target

	log       Import // nil before Begin
	head      eventlog.Head
	compacted int64
	main      int64           // revision of the last record
	records   int             // in the open batch
	bytes     int             // in the open batch
	record    eventlog.Record // used by Add
	dropped   []mvcc.Alarm
}

var _ snapshot.Sink = (*Sink)(nil)

// NewSink returns a sink that makes a log in to.
func NewSink(to Target, opt Options) *Sink { return &Sink{opt: opt, to: to} }

// Check returns an error if Begin would refuse the place. It changes nothing. A caller
// with much work before Begin can thus fail early.
func (s *Sink) Check(ctx context.Context) error { return s.to.Check(ctx) }

// Revision returns the current and the compact revision of the log, after Begin. The
// compact revision is 0 if nothing is compacted.
func (s *Sink) Revision() (current, compacted int64) { return s.head.Revision, s.compacted }

// Dropped returns the alarms that the log leaves out, after Begin. A server raises
// NOSPACE itself if necessary; a restored one would only stop writes.
func (s *Sink) Dropped() []mvcc.Alarm { return s.dropped }

// Begin implements snapshot.Sink. The errors wrap ErrExists or ErrInUse, or are those of
// the datastore.
func (s *Sink) Begin(ctx context.Context, state mvcc.State) error {
	if err := s.plan(state); err != nil {
		return err
	}
	t, err := s.to.Begin(ctx)
	if err != nil {
		return err
	}
	s.log = t
	s.head.Position, s.head.Seq = t.Base()
	if err := s.grant(ctx, state); err != nil {
		return errors.Join(err, t.Abort())
	}
	return nil
}

// plan calculates the revisions, and refuses data that no store can have.
func (s *Sink) plan(state mvcc.State) error {
	revision, compacted, bump := state.Revision, state.Compacted, s.opt.BumpRevision
	switch {
	case revision < 1 || compacted < 0 || compacted > revision || revision > maxRevision:
		return fmt.Errorf("%w: revision %d, compacted %d", snapshot.ErrInvalid, revision, compacted)
	case bump < 0 || bump > maxRevision-revision:
		return fmt.Errorf("revision %d cannot be raised by %d", revision, bump)
	case bump > 0:
		revision += bump
		compacted = revision
	}
	for _, l := range state.Leases {
		switch {
		case l.ID == 0:
			return fmt.Errorf("%w: a lease has no id", snapshot.ErrInvalid)
		case l.TTL < 1 || l.TTL > snapshot.MaxTTL:
			return fmt.Errorf("%w: lease %x has a TTL of %d seconds", snapshot.ErrInvalid, l.ID, l.TTL)
		}
	}
	s.head.Revision, s.compacted = revision, compacted
	return nil
}

// grant adds everything except the versions of keys.
func (s *Sink) grant(ctx context.Context, state mvcc.State) error {
	for _, l := range state.Leases {
		if err := s.add(ctx, &eventlog.Record{Kind: eventlog.KindLeaseGrant, Lease: l.ID, TTL: l.TTL}, true); err != nil {
			return err
		}
	}
	for _, a := range state.Alarms {
		if a.Alarm == int32(pb.AlarmType_NOSPACE) {
			s.dropped = append(s.dropped, a)
			continue
		}
		if err := s.add(ctx, &eventlog.Record{Kind: eventlog.KindAlarmRaise, Member: a.Member, Alarm: a.Alarm}, true); err != nil {
			return err
		}
	}
	for _, r := range state.Auth.Records() {
		if err := s.add(ctx, &r, true); err != nil {
			return err
		}
	}
	return nil
}

// Add implements snapshot.Sink.
func (s *Sink) Add(ctx context.Context, r *eventlog.Record) error {
	if err := checkRecord(r); err != nil {
		return err
	}
	whole := r.Revision.Main != s.main
	s.main = r.Revision.Main
	s.record = *r
	return s.add(ctx, &s.record, whole)
}

// checkRecord refuses a record that a log cannot contain, or cannot continue after.
func checkRecord(r *eventlog.Record) error {
	if r.Revision.Main < 1 || r.Revision.Sub < 0 || r.Revision.Sub > math.MaxInt32 || len(r.Value) > math.MaxInt32 || r.Version > maxRevision {
		return fmt.Errorf("%w: revision %v, version %d, with a value of %d bytes", snapshot.ErrInvalid, r.Revision, r.Version, len(r.Value))
	}
	return nil
}

// DryRun returns a sink that refuses the same data as s, but writes nothing. Unlike
// Check, it does not check the place.
func (s *Sink) DryRun() snapshot.Sink { return dryRun{s} }

type dryRun struct{ sink *Sink }

func (d dryRun) Begin(_ context.Context, state mvcc.State) error { return d.sink.plan(state) }
func (dryRun) Add(_ context.Context, r *eventlog.Record) error   { return checkRecord(r) }
func (dryRun) Finish(context.Context) error                      { return nil }
func (dryRun) Abort() error                                      { return nil }

// add adds a record. whole says that the records before it are whole revisions, so that a
// batch may end there.
func (s *Sink) add(ctx context.Context, r *eventlog.Record, whole bool) error {
	var id *eventlog.BatchID
	if s.records == 0 || whole && (s.records >= batchRecords || s.bytes >= batchBytes) {
		s.head.Position++
		s.records, s.bytes = 0, 0
		id = batchID(s.head.Position, s.head.Revision)
	}
	s.head.Seq++
	s.records++
	s.bytes += len(r.Key) + len(r.Value)
	r.Seq, r.Position = s.head.Seq, s.head.Position
	return s.log.Add(ctx, r, id)
}

// batchID returns the same id for the same batch of the same snapshot.
func batchID(position eventlog.Position, revision int64) *eventlog.BatchID {
	seed := binary.BigEndian.AppendUint64([]byte("keelson datalog"), uint64(position))
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(seed, uint64(revision)))
	return (*eventlog.BatchID)(sum[:])
}

// Finish implements snapshot.Sink.
func (s *Sink) Finish(ctx context.Context) error {
	if s.compacted > 0 {
		mark := &eventlog.Record{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: s.compacted}}
		if err := s.add(ctx, mark, true); err != nil {
			return errors.Join(err, s.Abort())
		}
	}
	t := s.log
	s.log = nil
	return t.Finish(ctx, s.head)
}

// Abort implements snapshot.Sink.
func (s *Sink) Abort() error {
	t := s.log
	s.log = nil
	return t.Abort()
}
