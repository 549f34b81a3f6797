// Package eventlog is the contract between keelson's store and the drivers
// that make it durable: a log that can only be appended to at its head.
//
// Everything that a client can change is a [Record]: a put, a delete, a granted or
// revoked lease, a compaction, an alarm, a user or role. Records travel in a [Batch],
// which becomes durable as a whole or not at all. Three numbers order them:
//
//	Position  the log's own sequence number, +1 for each appended batch
//	Seq       the record's sequence number, +1 for each record, across batches
//	Revision  etcd's (main, sub); a lease grant moves Position and Seq only
//
//	position      7          8              9
//	           ┌──────┬──────────────┬─────────────┐
//	seq        │  21  │  22   23  24 │  25     26  │  ← head
//	revision   │ 14.0 │ 15.0 15.1 16 │ lease  17.0 │
//	           └──────┴──────────────┴─────────────┘
//
// Invariant: appended positions and seqs have no gaps. Compaction deletes records, and
// so leaves gaps in seq, but only below the newest compaction's record.
//
// Package logtest has the suite that every driver must pass. Package memlog is the
// reference driver.
//
// # Adding a kind of record
//
// A server stops when it reads a kind that it does not know. Nothing may write a new kind
// until every server is upgraded.
//
//  1. Add the constant to this file with the next free number. Update newestKind and
//     Kind.String.
//  2. In encoding.go, return a new format number from formatOf, and accept that number when
//     decoding. Otherwise older releases report damage.
//  3. Add an example to encoding_test.go and logtest/cases.go. Add the kind to the model in
//     internal/store/model_test.go.
//  4. Emit the record in internal/store/eval.go, and apply it in state.apply. Call
//     garbage.retire for each record that it makes obsolete. If watchers or the lessor need
//     the record, pass it on in internal/store/commit.go.
//  5. Add the kind's rules to internal/storage/check/index.go. Decide how internal/storage/repair/report.go
//     reports the loss of such a record.
//  6. If the record must survive a snapshot, add a field to State in internal/snapshot/mvcc. Fill
//     the field in internal/store/export.go, and write it in internal/snapshot/datalog and
//     internal/snapshot/etcdfile. Otherwise a restore drops the record silently.
package eventlog

import (
	"context"
	"crypto/rand"
	"fmt"
)

// Position is the number of a batch. An empty log is at position 0.
type Position int64

// Kind says what a record does. The values are part of the durable format.
type Kind uint8

// The kinds of records.
const (
	// KindPut sets Key to Value with CreateRevision, Version and Lease.
	KindPut Kind = 1
	// KindDelete is the tombstone of Key.
	KindDelete Kind = 2
	// KindLeaseGrant creates lease Lease with TTL. Member stands for the user who asked for
	// it, as package store has it, or is 0.
	KindLeaseGrant Kind = 3
	// KindLeaseRevoke removes lease Lease. The deletes of its keys are separate records in
	// the same batch. If Alarm is not 0, the record is also a part of the lessor's checkpoint:
	// see internal/store/checkpoint.go.
	KindLeaseRevoke Kind = 4
	// KindCompact marks revision Revision.Main as compacted. From this position on, every
	// reader hides what the compaction frees.
	KindCompact Kind = 5
	// KindAlarmRaise raises alarm Alarm for member Member. If a quota has raised it, TTL is that
	// quota and Version the size of the refused request, in bytes.
	KindAlarmRaise Kind = 6
	// KindAlarmDisarm ends alarm Alarm of member Member.
	KindAlarmDisarm Kind = 7
)

// The kinds of records of users and roles. Version is the auth revision after the
// change. Key is what has changed, as package auth encodes it.
const (
	// KindAuthEnable and KindAuthDisable turn authentication on and off.
	KindAuthEnable  Kind = 8
	KindAuthDisable Kind = 9
	// KindUserSet and KindRoleSet have the whole user or role. CreateRevision is the auth
	// revision at which the user's password was set.
	KindUserSet    Kind = 10
	KindUserDelete Kind = 11
	KindRoleSet    Kind = 12
	KindRoleDelete Kind = 13
	// KindLogin makes a token known to every instance.
	KindLogin Kind = 14

	newestKind = KindLogin
)

// IsAuth reports whether records of this kind are of users, roles and logins.
func (k Kind) IsAuth() bool { return k >= KindAuthEnable && k <= KindLogin }

var kindNames = [...]string{
	KindPut:         "put",
	KindDelete:      "delete",
	KindLeaseGrant:  "lease-grant",
	KindLeaseRevoke: "lease-revoke",
	KindCompact:     "compact",
	KindAlarmRaise:  "alarm-raise",
	KindAlarmDisarm: "alarm-disarm",
	KindAuthEnable:  "auth-enable",
	KindAuthDisable: "auth-disable",
	KindUserSet:     "user-set",
	KindUserDelete:  "user-delete",
	KindRoleSet:     "role-set",
	KindRoleDelete:  "role-delete",
	KindLogin:       "login",
}

// String returns the kind's name for messages.
func (k Kind) String() string {
	if k >= KindPut && int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Revision is etcd's revision. Main counts the requests that changed keys, and Sub the
// changes within one request, from 0.
type Revision struct {
	Main int64
	Sub  int64
}

// Less reports whether r is before other.
func (r Revision) Less(other Revision) bool {
	return r.Main < other.Main || r.Main == other.Main && r.Sub < other.Sub
}

// String returns "main.sub".
func (r Revision) String() string { return fmt.Sprintf("%d.%d", r.Main, r.Sub) }

// Record is one durable change. Kind says which fields have a meaning; the others are
// zero.
type Record struct {
	Seq      int64
	Position Position
	Kind     Kind

	// Revision of a put or delete; for KindCompact, Main is the compacted
	// revision.
	Revision Revision

	Key   []byte
	Value []byte // KindPut only; never nil when read back, but maybe empty

	ValueBytes int // the length of Value if Load has left it out; otherwise 0

	CreateRevision int64 // KindPut: main revision that created the key; KindUserSet: see there
	Version        int64 // KindPut: changes since creation, from 1; kinds of auth: the auth revision
	Lease          int64 // KindPut: the attached lease or 0; lease kinds: the lease
	TTL            int64 // KindLeaseGrant: seconds; KindLogin: when its lifetime began, in Unix seconds, or 0
	Time           int64 // KindPut, KindDelete: when it was written, in Unix seconds; 0 if that is not known
	Member         uint64
	Alarm          int32 // alarm kinds: the number of etcdserverpb.AlarmType
}

// BatchID identifies one attempt to append. It is random, so that after ErrUnknown the
// writer can tell its own batch from another's.
type BatchID [16]byte

// NewBatchID returns a random id.
func NewBatchID() BatchID {
	var id BatchID
	_, _ = rand.Read(id[:]) // never fails (crypto/rand)
	return id
}

// Batch is the unit of durability and of order: the effects of requests that are
// committed together.
type Batch struct {
	ID BatchID
	// Base is the position on which the batch was evaluated. The batch and all its records
	// have the position Base+1.
	Base Position
	// Records is never empty. Its seqs have no gaps, and continue those of Base.
	Records []Record
	// Receipts is for keelson's own use: it names the forwarded writes in the batch. It is not part of the batch's
	// encoding, and every log except a cluster's ignores it.
	Receipts []byte
}

// Position returns the position the batch has once it is appended.
func (b *Batch) Position() Position { return b.Base + 1 }

// Check fails if the batch would break the invariants of a log whose newest record is
// headSeq.
func (b *Batch) Check(headSeq int64) error {
	if len(b.Records) == 0 {
		return fmt.Errorf("append at %d: the batch is empty", b.Base)
	}
	for i := range b.Records {
		r := &b.Records[i]
		if want := headSeq + 1 + int64(i); r.Seq != want || r.Position != b.Position() {
			return fmt.Errorf("append at %d: found record %d of position %d instead of %d of position %d",
				b.Base, r.Seq, r.Position, want, b.Position())
		}
		if r.Kind != KindPut && len(r.Value) > 0 {
			return fmt.Errorf("append at %d: the %v record %d has a value", b.Base, r.Kind, r.Seq)
		}
	}
	return nil
}

// Head is the newest point of a log. It does not depend on which records compaction has
// left.
type Head struct {
	Position Position
	Seq      int64 // of the newest record ever appended
	Revision int64 // newest main revision ever appended; 0 when there was none
}

// Size is the space that a log takes, in bytes.
type Size struct {
	Total int64 // allocated, as the operating system or database sees it
	InUse int64 // Total without what Defragment could give back
}

// Scan shows the records of a log up to some seq. None of them is deleted until Close.
// Only one goroutine may use a Scan.
type Scan interface {
	// Records calls fn with all records in order of Seq, with their values. fn gets about
	// ScanBytes of them at a time, unless a single value is larger. They are valid until fn
	// returns. If fn returns an error, Records ends and returns it. A wrong checksum is
	// ErrCorrupt. Records may be called again unless it has failed.
	Records(ctx context.Context, fn func([]Record) error) error

	// Close lets compaction continue. Later calls do nothing.
	Close() error
}

// ScanBytes is how much of keys and values a Scan and Log.Records read at a time.
const ScanBytes = 1 << 20

// Log is a durable log of batches. A batch is appended only if the head is where the
// batch expects it. Implementations are safe for concurrent use unless a method says
// otherwise. The context of a method bounds its waiting. A method that ends early has
// had its whole effect or none; only Compact may have deleted a part.
//
// Errors wrap those of errors.go. After ErrFailed, and after ErrCorrupt from Load or
// Tail, the caller must stop using the log, and should end the process.
type Log interface {
	// Load calls fn for every record that compaction has left, in order of Seq, and returns
	// the head. It is called once, before any other method. The records have ValueBytes
	// instead of Value, which is nil even for puts. fn may keep the Record and its Key. If
	// fn returns an error, Load ends and returns it. ErrCorrupt means a wrong checksum, or
	// a missing record that compaction has not deleted.
	Load(ctx context.Context, fn func(*Record) error) (Head, error)

	// Head returns the position of the newest batch, whoever has appended it. It is the
	// fence of linearizable reads: the result covers every Append that returned nil, on any
	// instance, before Head was called. Calls that overlap may share one answer, if the
	// work for it began after all of them.
	Head(ctx context.Context) (Position, error)

	// Append makes batch durable at Base+1 if the head is still at Base. At
	// most one Append is in flight per Log. When it returns
	//
	//	nil         the batch is durable: it survives a power cut
	//	ErrStale    the head is not at Base; nothing of the batch is there
	//	ErrUnknown  the batch is there whole or not at all; Tail(Base) tells
	//	            once the log answers again
	//	other       nothing of the batch is there or ever will be
	//
	// The log keeps no reference to the batch.
	Append(ctx context.Context, batch *Batch) error

	// Tail returns the batches after position after, whoever has written them: whole, in
	// order, and with values. It returns at least one if there is any, and begins no
	// further batch after limit records. If no batch is left, the result is empty.
	// ErrCompacted means that compaction has deleted a record after that position: load the
	// log again.
	Tail(ctx context.Context, after Position, limit int) ([]Batch, error)

	// Values returns the values of the records with these seqs, in the same order.
	// ErrCompacted means that a record does not exist; a deleted one may still be found for
	// a while. ErrCorrupt means that a value does not match its checksum. The result
	// belongs to the caller. The values may be in the memory of loan, which may be nil.
	Values(ctx context.Context, seqs []int64, loan *Loan) ([][]byte, error)

	// Records returns those of the records with these seqs that are there, whole. The
	// seqs must ascend, and so do the records. It ends early once it has read about
	// ScanBytes: rest are the seqs that remain. Unlike Values it is not for what every
	// client waits for.
	Records(ctx context.Context, seqs []int64) (records []Record, rest []int64, err error)

	// Compact deletes the records with these seqs physically; unknown ones
	// are ignored, so that a compaction which was cut off can be repeated. The
	// caller names only records below the newest KindCompact record. The head
	// does not move. The freed space is used again. Compact returns when the
	// deletion is durable, or would be repeated after a crash. If a deletion is
	// taken back, so are all later ones, and the log fails before it makes
	// another. It works in small steps while Appends continue.
	Compact(ctx context.Context, seqs []int64) error

	// Scan begins to read the whole log while Append continues. It stops deletions first,
	// and then calls begin, which returns the seq up to which records are wanted.
	// Everything that was deleted before was freed by compactions at or before position
	// head, so a caller that has read the log up to head knows which records are left.
	// Until the Scan is closed, Compact and Defragment may wait. A second Scan does not
	// wait, unless Scans have held up Compact or Defragment for minutes, or several
	// Scans are open. If another server deletes records of a shared log meanwhile, the
	// Scan still shows them. A shared log may call begin again; only the last call counts.
	Scan(ctx context.Context, begin func(head Position) (through int64, err error)) (Scan, error)

	// Size returns the space that the log takes. It is cheap enough to call for every
	// batch.
	Size() Size

	// Defragment gives freed space back to the operating system or database.
	// Append may wait for it.
	Defragment(ctx context.Context, c Cleanup) error

	// Close releases everything. What was acknowledged stays durable. Later calls return
	// ErrClosed.
	Close() error
}

// TurnFunc is Tail and Append in one step, for a log that several servers append to. It waits
// for this server's turn, calls build at most once with all batches after position after, and
// appends the result. Other servers wait meanwhile, so build must be quick.
//
// The missed batches may not be durable yet. Nobody may see them until the call has returned
// nil. If the built batch has no records, the call is only a fence.
//
// The call counts as an Append, and returns its errors or that of build. After ErrStale, use
// Tail and Append once before the next call.
type TurnFunc func(ctx context.Context, after Position, build func(missed []Batch) (*Batch, error)) error

// Cleanup says how much Log.Defragment must do.
type Cleanup int

const (
	// Erase also overwrites the remains of deleted values, where the datastore can. That needs disk space, and frees none.
	Erase Cleanup = iota
	// FreeSpace may leave those remains.
	FreeSpace
)
