package writebehind

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

const (
	// recentBytes is about how much is kept of batches that the database has.
	recentBytes = 4 << 20

	// writtenBytes are written in one transaction, about, and at once when so
	// much is pending.
	writtenBytes = 1 << 20

	// pendingBytes is how much may be pending. Beyond that, Room waits.
	pendingBytes = 8 << 20

	// writtenBatches may collect: half of what the journal holds.
	writtenBatches = 256

	// lazyDelay is how long lazy batches may collect.
	lazyDelay = time.Minute
)

// fullPause is the time between attempts to write to a full disk.
const fullPause = 500 * time.Millisecond

// Log is the log in a database, and the newest batches, which the database does not have
// yet. Nobody waits until it has them, since they are durable elsewhere. Run writes what
// has collected, many batches at a time.
//
//	│ only in the database │ written │ pending │
//	└──────────────────────┴─────────┴─────────┘ head
//	                         batches
//
// What a follower has written is kept a while for its store, which comes for it
// (Tail) soon.
//
// Invariant: batches follow each other without a gap, and end at head.
type Log struct {
	// Delay is how long batches may collect before Run writes them. Relieve, unless nil,
	// makes some space on a full disk. Both are set before Run.
	Delay   time.Duration
	Relieve func(context.Context)

	// OnWrite, if not nil, receives the duration of each transaction of Run and Flush.
	OnWrite func(took time.Duration)

	// Patient, unless nil, reports whether lease renewals and Events may collect for longer than
	// Delay. It is called by Add.
	Patient   func() bool
	lazyDelay time.Duration

	local   *sqlite.Log
	writing chan struct{} // holds a token while somebody writes to the database
	wake    chan struct{} // buffered: due has changed
	wrote   chan struct{} // buffered: less is pending
	writes  atomic.Uint64 // that have finished
	starved atomic.Bool   // the database has no space for what is pending

	position atomic.Int64 // that of head, for those who need nothing else

	mu      sync.Mutex
	head    eventlog.Head   // mu; Revision is set by Load
	batches []*appliedBatch // mu
	written int             // mu; how many of batches the database has
	recent  int             // mu; bytes of these
	pending int             // mu; bytes of the others
	due     time.Time       // mu; when Run must write them; zero if it need not

	durable  eventlog.Position // mu; only lazy sync needs these two
	progress chan struct{}     // mu; closed when durable rises; nil if nobody waits
}

// appliedBatch is one of the newest batches.
type appliedBatch struct {
	data        []byte          // its encoding: the entry of the Raft log
	batch       *eventlog.Batch // mu of Log; data decoded, or nil
	base        eventlog.Position
	first, last int64 // seqs
	own         bool  // this node's store has made it, and does not come for it
}

// New returns the log in local, whose head is head. Load sets the head, too.
func New(local *sqlite.Log, head eventlog.Head) *Log {
	w := &Log{
		local:     local,
		writing:   make(chan struct{}, 1),
		wake:      make(chan struct{}, 1),
		lazyDelay: lazyDelay,
		wrote:     make(chan struct{}, 1),
	}
	w.setHead(head)
	return w
}

// setHead sets the head. The caller holds mu, or nobody else has w yet.
func (w *Log) setHead(head eventlog.Head) {
	w.head = head
	w.position.Store(int64(head.Position))
}

// Load loads the database, before anything is added.
func (w *Log) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := w.local.Load(ctx, fn)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.setHead(head)
		w.noteDurable(head.Position)
	}
	return head, err
}

// Head returns the newest position.
func (w *Log) Head() eventlog.Position { return eventlog.Position(w.position.Load()) }

// Now returns the whole head.
func (w *Log) Now() eventlog.Head {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.head
}

// Newest returns how many batches are in memory, and how many of these the database does
// not have yet.
func (w *Log) Newest() (all, pending int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.batches), len(w.batches) - w.written
}

// Starved reports whether the database has no space for what is pending.
func (w *Log) Starved() bool { return w.starved.Load() }

// Add adds batch, which is durable elsewhere, and whose encoding is data. own says that
// this server's store has made the batch, and will not ask for it. stale says that the head
// has moved past the batch's base; then nothing has changed. The head cannot be before the
// base: whoever has made the batch had everything before it.
func (w *Log) Add(data []byte, batch *eventlog.Batch, own bool) (stale, err error) {
	patient := w.Patient != nil && lazy.All(batch.Records) && w.Patient()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.head.Position > batch.Base:
		return w.stale(batch), nil
	case w.head.Position < batch.Base:
		return nil, fmt.Errorf("%w: the database is at position %d, but the Raft log continues from position %d: the database is an older copy, or has lost durable writes",
			eventlog.ErrCorrupt, w.head.Position, batch.Base)
	}
	if err := batch.Check(w.head.Seq); err != nil {
		return nil, err
	}
	a := &appliedBatch{data: data, base: batch.Base, first: w.head.Seq + 1, last: w.head.Seq + int64(len(batch.Records)), own: own}
	if !own {
		a.batch = batch
	}
	w.batches = append(w.batches, a)
	w.pending += len(data)
	w.advance(batch)
	switch {
	case w.pending >= writtenBytes, len(w.batches)-w.written == writtenBatches:
		w.schedule(0)
	case patient:
		w.schedule(w.lazyDelay)
	default:
		w.schedule(w.Delay)
	}
	return nil, nil
}

// schedule makes Run write after delay at the latest. The caller holds mu.
func (w *Log) schedule(delay time.Duration) {
	if due := time.Now().Add(delay); w.due.IsZero() || due.Before(w.due) {
		w.due = due
		signal(w.wake)
	}
}

func (w *Log) stale(batch *eventlog.Batch) error {
	return fmt.Errorf("%w: the log is at position %d, the batch is based on %d", eventlog.ErrStale, w.head.Position, batch.Base)
}

// Check returns the error of a batch that does not follow the head.
func (w *Log) Check(batch *eventlog.Batch) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.head.Position != batch.Base {
		return w.stale(batch)
	}
	return batch.Check(w.head.Seq)
}

// advance moves the head to batch. The caller holds mu.
func (w *Log) advance(batch *eventlog.Batch) {
	head := w.head
	head.Position, head.Seq = batch.Position(), head.Seq+int64(len(batch.Records))
	for i := range batch.Records {
		if r := &batch.Records[i]; r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
			head.Revision = max(head.Revision, r.Revision.Main)
		}
	}
	w.setHead(head)
}

// Append makes batch durable in the database, in one transaction with what is pending. It
// returns what the database's Append returns.
func (w *Log) Append(ctx context.Context, batch *eventlog.Batch) error {
	if err := w.lock(ctx); err != nil {
		return err
	}
	defer w.unlock()
	pending, err := w.writeUpTo(ctx, batch.Base)
	if err != nil {
		return err
	}
	if err := w.local.AppendAll(ctx, append(pending, batch)...); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batches, w.written, w.recent, w.pending, w.due = nil, 0, 0, 0, time.Time{}
	w.advance(batch)
	w.noteDurable(batch.Position())
	signal(w.wrote)
	return nil
}

// signal leaves a token in a channel that has room for one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // there is one
	}
}

// Room waits until more may be added. Only one goroutine may wait.
func (w *Log) Room(ctx context.Context) error {
	for {
		w.mu.Lock()
		pending := w.pending
		w.mu.Unlock()
		if pending < pendingBytes {
			return nil
		}
		select {
		case <-w.wrote:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Run writes what is pending until ctx ends or the database fails.
func (w *Log) Run(ctx context.Context) error {
	for w.awaitDue(ctx) {
		if err := w.FlushPatiently(ctx); err != nil && ctx.Err() == nil {
			w.mu.Lock()
			w.schedule(0) // for a caller that runs it again
			w.mu.Unlock()
			return err
		}
	}
	return nil
}

// awaitDue waits until it is time to write. It returns false if ctx ends first.
func (w *Log) awaitDue(ctx context.Context) bool {
	for ctx.Err() == nil {
		var timer <-chan time.Time
		w.mu.Lock()
		if left := time.Until(w.due); left > 0 {
			timer = time.After(left)
		} else if !w.due.IsZero() {
			w.due = time.Time{}
			w.mu.Unlock()
			return true
		}
		w.mu.Unlock()
		select {
		case <-timer:
		case <-w.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// FlushPatiently is Flush, but waits while the disk is full. An error that is not that of
// ctx is final.
func (w *Log) FlushPatiently(ctx context.Context) error {
	for {
		err := w.Flush(ctx)
		full := errors.Is(err, eventlog.ErrFull) && !errors.Is(err, eventlog.ErrFailed)
		if w.starved.Store(full); !full {
			return err
		}
		if w.Relieve != nil {
			w.Relieve(ctx)
		}
		if !jobs.Sleep(ctx, fullPause) {
			return ctx.Err()
		}
	}
}

// Flush returns once the database has everything that was added before.
func (w *Log) Flush(ctx context.Context) error {
	to := w.Head()
	if err := w.lock(ctx); err != nil {
		return err
	}
	defer w.unlock()
	rest, err := w.writeUpTo(ctx, to)
	if err != nil || len(rest) == 0 {
		return err
	}
	return w.write(rest)
}

// lock waits until nobody else writes to the database.
func (w *Log) lock(ctx context.Context) error {
	select {
	case w.writing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *Log) unlock() {
	w.writes.Add(1)
	<-w.writing
}

// Writing returns the number of the write to the database that is in flight, or 0. It never blocks.
func (w *Log) Writing() uint64 { return uint64(len(w.writing)) * (w.writes.Load() + 1) }

// writeUpTo writes what is pending up to position to, except for what fits into a last
// transaction: that is returned.
func (w *Log) writeUpTo(ctx context.Context, to eventlog.Position) ([]*eventlog.Batch, error) {
	for {
		batches, more, err := w.next(to)
		if err != nil || !more {
			return batches, err
		}
		if err := errors.Join(ctx.Err(), w.write(batches)); err != nil {
			return nil, err
		}
	}
}

// write writes the oldest pending batches. It does not end with a context: the write
// waits for the database's token.
func (w *Log) write(batches []*eventlog.Batch) error {
	start := time.Now()
	if err := w.local.AppendAll(context.Background(), batches...); err != nil {
		return fmt.Errorf("write positions %d to %d to the database: %w", batches[0].Position(), batches[len(batches)-1].Position(), err)
	}
	if w.OnWrite != nil {
		w.OnWrite(time.Since(start))
	}
	w.noteWritten(len(batches))
	return nil
}

// next returns the batches for the next transaction, up to position to, and whether there
// are more.
func (w *Log) next(to eventlog.Position) (batches []*eventlog.Batch, more bool, err error) {
	w.mu.Lock()
	pending := slices.Clone(w.batches[w.written:])
	decoded := make([]*eventlog.Batch, len(pending))
	for i, a := range pending {
		decoded[i] = a.batch
	}
	w.mu.Unlock()
	size := 0
	for i, a := range pending {
		if a.base >= to || size >= writtenBytes {
			return decoded[:i], a.base < to, nil
		}
		size += len(a.data)
		if decoded[i] == nil {
			if decoded[i], err = eventlog.DecodeBatch(a.data); err != nil {
				return nil, false, err
			}
		}
	}
	return decoded, false, nil
}

// noteWritten notes that the database has the first n pending batches. A few written batches
// stay in memory for this node's store, unless it has made one of them: the leader's
// store reads none.
func (w *Log) noteWritten(n int) {
	w.mu.Lock()
	own := false
	for _, a := range w.batches[w.written : w.written+n] {
		own = own || a.own
		w.pending -= len(a.data)
		w.recent += len(a.data)
	}
	if w.written += n; w.written == len(w.batches) {
		w.due = time.Time{}
	}
	w.noteDurable(w.batches[w.written-1].base + 1)
	drop := 0
	for drop < w.written && (own || w.recent > recentBytes) {
		w.recent -= len(w.batches[drop].data)
		drop++
	}
	w.batches = slices.Delete(w.batches, 0, drop)
	w.written -= drop
	w.mu.Unlock()
	signal(w.wrote)
}

// decoded returns the batch of a. The caller holds mu.
func (a *appliedBatch) decoded() (_ *eventlog.Batch, err error) {
	if a.batch == nil {
		a.batch, err = eventlog.DecodeBatch(a.data)
	}
	return a.batch, err
}

// Tail is that of eventlog.Log.
func (w *Log) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	w.mu.Lock()
	if len(w.batches) > 0 && after >= w.batches[0].base {
		defer w.mu.Unlock()
		return copyAfter(w.batches, after, limit)
	}
	newest := slices.Clone(w.batches) // what is written meanwhile may be gone from there
	w.mu.Unlock()
	found, err := w.local.Tail(ctx, after, limit)
	if err != nil || len(found) == 0 || len(newest) == 0 {
		return found, err
	}
	for i := range found {
		limit -= len(found[i].Records)
	}
	last := found[len(found)-1].Position()
	if limit <= 0 || last < newest[0].base {
		return found, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	more, err := copyAfter(newest, last, limit)
	return append(found, more...), err
}

// copyAfter is Tail on batches, whose first one's base is not after the position.
// The caller holds the mu that decoded needs.
func copyAfter(batches []*appliedBatch, after eventlog.Position, limit int) (found []eventlog.Batch, err error) {
	for _, a := range batches[min(after-batches[0].base, eventlog.Position(len(batches))):] {
		b, err := a.decoded()
		if err != nil {
			return nil, err
		}
		found = append(found, copyBatch(b))
		if limit -= len(b.Records); limit <= 0 {
			break
		}
	}
	return found, nil
}

// copyBatch copies keys and values each for itself: in a batch that was decoded
// they are parts of one piece of memory, which a single one would keep.
func copyBatch(b *eventlog.Batch) eventlog.Batch {
	c := eventlog.Batch{ID: b.ID, Base: b.Base, Records: make([]eventlog.Record, len(b.Records))}
	for i, r := range b.Records {
		r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
		c.Records[i] = r
	}
	return c
}

// lacks reports whether the database does not have the record with this seq yet.
func (w *Log) lacks(seq int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written < len(w.batches) && seq >= w.batches[w.written].first
}

// split returns up to which seq the database has the records up to seq through, and the
// batches that have the others.
func (w *Log) split(through int64) (stored int64, others []*appliedBatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.batches[w.written:] {
		if a.first <= through {
			others = append(others, a)
		}
	}
	if len(others) == 0 {
		return through, nil
	}
	return others[0].first - 1, others
}

// Values is that of eventlog.Log. Nothing that is pending is deleted.
func (w *Log) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	values, rest, err := w.pendingValues(seqs)
	if err != nil {
		return nil, err
	}
	if values == nil {
		return w.local.Values(ctx, seqs, loan)
	}
	if len(rest) == 0 {
		return values, nil
	}
	wanted := make([]int64, len(rest))
	for i, at := range rest {
		wanted[i] = seqs[at]
	}
	stored, err := w.local.Values(ctx, wanted, loan)
	if err != nil {
		return nil, err
	}
	for i, at := range rest {
		values[at] = stored[i]
	}
	return values, nil
}

// pendingValues returns the values of those records that are pending, and which
// of seqs are not; nil if none is.
func (w *Log) pendingValues(seqs []int64) (values [][]byte, rest []int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	pending := w.batches[w.written:]
	if len(pending) == 0 {
		return nil, nil, nil
	}
	for i, seq := range seqs {
		if seq < pending[0].first || seq > w.head.Seq {
			rest = append(rest, i)
			continue
		}
		if values == nil {
			values = make([][]byte, len(seqs))
		}
		a := pending[sort.Search(len(pending), func(j int) bool { return seq <= pending[j].last })]
		b, err := a.decoded()
		if err != nil {
			return nil, nil, err
		}
		values[i] = bytes.Clone(b.Records[seq-a.first].Value)
	}
	return values, rest, nil
}

// Size is that of eventlog.Log: what is pending is as good as in the database.
func (w *Log) Size() eventlog.Size {
	w.mu.Lock()
	pending := int64(w.pending)
	w.mu.Unlock()
	size := w.local.Size()
	return eventlog.Size{Total: size.Total + pending, InUse: size.InUse + pending}
}
