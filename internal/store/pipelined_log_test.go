package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
)

// database is a shared log like PostgreSQL's: all stores see a batch as soon as it has its position, and the test decides
// whether it becomes durable or is dropped. It fails the test if a store breaks the contract of package pipeline.
type database struct {
	t    testing.TB
	disk memlog.Disk // has the durable batches

	mu        sync.Mutex
	batches   []eventlog.Batch // mu; by position, from 1
	durable   int              // mu; the number of durable batches
	changed   chan struct{}    // mu; closed when batches become durable or are dropped
	logs      []*pipelinedLog  // mu
	deletions []deletion       // mu
	seen      map[string]int   // mu; milestones
	onWrite   func()           // mu; may be nil
}

// deletion is a call of Compact.
type deletion struct {
	seqs    []int64
	durable int64 // the newest durable seq at that time
}

func newDatabase(t testing.TB) *database {
	return &database{t: t, changed: make(chan struct{}), seen: map[string]int{}}
}

// provisional returns the number of provisional batches.
func (d *database) provisional() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.batches) - d.durable
}

// flush makes up to n more batches durable.
func (d *database) flush(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; n > 0 && d.durable < len(d.batches); n-- {
		if err := d.disk.Open(nil).Append(context.Background(), &d.batches[d.durable]); err != nil {
			d.t.Errorf("batch %d: %v", d.durable+1, err)
		}
		d.durable++
	}
	d.signal()
}

// drop drops the provisional batches except for the oldest kept ones.
func (d *database) drop(kept int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	head := min(len(d.batches), d.durable+kept)
	for _, l := range d.logs {
		first := slices.IndexFunc(l.sent, func(p place) bool { return d.has(p) && int(p.position) > head })
		if first >= 0 {
			d.seen[fmt.Sprint("dropped at depth ", countOwn(l.sent[:first+1]))]++
		}
	}
	d.batches = d.batches[:head]
	d.signal()
}

// flushEvery makes all batches durable at this interval, until the test ends.
func (d *database) flushEvery(interval time.Duration) {
	ctx, stop := context.WithCancel(context.Background())
	d.t.Cleanup(stop)
	go func() {
		for sleep(ctx, interval) {
			d.flush(d.provisional())
		}
	}()
}

// commitIn makes each batch durable so long after it has got its position.
func (d *database) commitIn(commit time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onWrite = func() { time.AfterFunc(commit, func() { d.flush(1) }) }
}

func sleep(ctx context.Context, d time.Duration) (slept bool) {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// signal wakes those who wait. The caller holds mu.
func (d *database) signal() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// await returns once done, which is called with mu held, is true.
func (d *database) await(done func() bool) {
	for {
		d.mu.Lock()
		ok, changed := done(), d.changed
		d.mu.Unlock()
		if ok {
			return
		}
		<-changed
	}
}

// durableHead returns the newest seq and revision that are durable.
func (d *database) durableHead() (seq, revision int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	revision = 1
	for _, b := range d.batches[:d.durable] {
		for _, r := range b.Records {
			seq, revision = r.Seq, max(revision, r.Revision.Main)
		}
	}
	return seq, revision
}

// place names a batch. After a drop, its position alone does not.
type place struct {
	position eventlog.Position
	id       eventlog.BatchID
	own      bool
}

func placeOf(b *eventlog.Batch, own bool) place { return place{b.Position(), b.ID, own} }

func countOwn(places []place) (n int) {
	for _, p := range places {
		if p.own {
			n++
		}
	}
	return n
}

// has reports whether p is in the log. The caller holds mu.
func (d *database) has(p place) bool {
	return p.position == 0 || int(p.position) <= len(d.batches) && d.batches[p.position-1].ID == p.id
}

// decided reports whether p is durable or dropped. The caller holds mu.
func (d *database) decided(p place) bool { return !d.has(p) || int(p.position) <= d.durable }

// head returns the newest batch. The caller holds mu.
func (d *database) head() place {
	if len(d.batches) == 0 {
		return place{}
	}
	return placeOf(&d.batches[len(d.batches)-1], false)
}

// pipelinedLog is one store's connection to a database.
type pipelinedLog struct {
	*memlog.Log
	db    *database
	depth int

	// latency, if it is set before the store runs, returns how long a message takes in one direction.
	latency func() time.Duration

	store       *Store       // set before any store compacts
	sent        []place      // db.mu; provisional batches that the store has not awaited yet
	deepest     int          // db.mu; the most own batches that sent has had
	sendFault   memlog.Fault // db.mu; of the next batch
	rejects     bool         // db.mu; the next batch with several revisions
	awaitFaults int          // db.mu; so many calls of Await fail
	failed      bool         // db.mu; Await fails for good
}

var _ pipeline.Log = (*pipelinedLog)(nil)

func (d *database) connect(depth int) *pipelinedLog {
	l := &pipelinedLog{Log: d.disk.Open(nil), db: d, depth: depth}
	l.set(func() { d.logs = append(d.logs, l) })
	return l
}

// set changes or reads fields that db.mu guards.
func (l *pipelinedLog) set(change func()) {
	l.db.mu.Lock()
	defer l.db.mu.Unlock()
	change()
	l.db.signal()
}

func (l *pipelinedLog) travel() {
	if l.latency != nil {
		time.Sleep(l.latency())
	}
}

func (l *pipelinedLog) Depth() int { return l.depth }

func (l *pipelinedLog) Rewind() { l.set(func() { l.sent = nil }) }

func (l *pipelinedLog) Append(context.Context, *eventlog.Batch) error {
	l.db.t.Error("Append bypasses the pipeline")
	return eventlog.ErrFailed
}

func (l *pipelinedLog) Send(_ context.Context, b *eventlog.Batch) error {
	l.travel()
	defer l.travel()
	missed, err := l.missed(b.Base)
	if err != nil || len(missed) > 0 {
		return eventlog.ErrStale
	}
	return l.add(nil, b)
}

func (l *pipelinedLog) turn(_ context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	l.travel()
	defer l.travel()
	missed, err := l.missed(after)
	if err != nil {
		return err
	}
	b, err := build(missed)
	if err != nil {
		return err
	}
	return l.add(missed, b)
}

func (l *pipelinedLog) rebase(_ context.Context, b *eventlog.Batch, terms rebase.Terms) ([]eventlog.Batch, error) {
	l.travel()
	defer l.travel()
	missed, err := l.missed(b.Base)
	if err != nil {
		return nil, err
	}
	records, ok := passes(terms, missed)
	if !ok {
		return nil, eventlog.ErrStale
	}
	moved := rebase.Move(b, len(missed), records)
	if err := l.add(missed, &moved); err != nil {
		return nil, err
	}
	l.set(func() { l.db.seen["rebased"] += min(records, 1) })
	return append(missed, moved), nil
}

// tip returns the batch on which the store builds. The caller holds db.mu.
func (l *pipelinedLog) tip(position eventlog.Position) place {
	if n := len(l.sent); n > 0 && l.sent[n-1].position == position {
		return l.sent[n-1]
	}
	if len(l.sent) > 0 || int(position) > l.db.durable {
		l.db.t.Errorf("the store builds on position %d, but %d is durable and it awaits %v", position, l.db.durable, l.sent)
		return place{position: position}
	}
	if position == 0 {
		return place{}
	}
	return placeOf(&l.db.batches[position-1], false)
}

// missed returns the batches after the store's tip, unless that is dropped.
func (l *pipelinedLog) missed(after eventlog.Position) ([]eventlog.Batch, error) {
	l.db.mu.Lock()
	defer l.db.mu.Unlock()
	if !l.db.has(l.tip(after)) {
		return nil, eventlog.ErrStale
	}
	return slices.Clone(l.db.batches[after:]), nil
}

// add stores b after missed, and expects the store to await them all. If b is empty, it is only a fence.
func (l *pipelinedLog) add(missed []eventlog.Batch, b *eventlog.Batch) error {
	d := l.db
	d.mu.Lock()
	defer d.mu.Unlock()
	var places []place
	base := l.tip(b.Base - eventlog.Position(len(missed)))
	for i := range missed {
		base = placeOf(&missed[i], false)
		places = append(places, base)
	}
	if head := d.head(); head.id != base.id {
		return eventlog.ErrStale
	}
	if len(missed) > 0 && !d.decided(base) {
		d.seen["built on another store's provisional batch"]++
	}
	if len(b.Records) > 0 {
		if err := l.write(b); err != nil {
			return err
		}
		places = append(places, placeOf(b, true))
	}
	l.sent = append(l.sent, places...)
	l.deepest = max(l.deepest, countOwn(l.sent))
	return nil
}

// write stores b unless a fault prevents that. The caller holds db.mu.
func (l *pipelinedLog) write(b *eventlog.Batch) error {
	d, first, last := l.db, b.Records[0], b.Records[len(b.Records)-1]
	if l.rejects && first.Kind == eventlog.KindPut && last.Kind == eventlog.KindPut && first.Revision.Main != last.Revision.Main {
		l.rejects = false
		d.seen["rejected"]++
		return eventlog.ErrRejected
	}
	fault := l.sendFault
	l.sendFault = memlog.NoFault
	if fault == memlog.FailUnpersisted {
		d.seen["unknown, not stored"]++
		return eventlog.ErrUnknown
	}
	d.batches = append(d.batches, eventlog.Batch{ID: b.ID, Base: b.Base, Records: slices.Clone(b.Records)})
	d.signal()
	if d.onWrite != nil {
		d.onWrite()
	}
	if fault == memlog.FailPersisted {
		d.seen["unknown, stored"]++
		return eventlog.ErrUnknown
	}
	return nil
}

// Ready says so only for every other position, so that flights land in both ways.
func (l *pipelinedLog) Ready() (ready bool) {
	l.set(func() {
		ready = len(l.sent) > 0 && l.sent[0].position%2 == 0 && l.db.decided(l.sent[0]) && l.db.has(l.sent[0])
	})
	return ready
}

func (l *pipelinedLog) Await(_ context.Context, b *eventlog.Batch) (err error) {
	d, p := l.db, placeOf(b, false)
	d.await(func() bool { return d.decided(p) || l.awaitFaults > 0 || l.failed })
	l.travel()
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case len(l.sent) == 0 || l.sent[0].id != b.ID:
		d.t.Errorf("batch %d is not the oldest of %v", b.Position(), l.sent)
		return eventlog.ErrFailed
	case l.failed:
		return eventlog.ErrFailed
	case l.awaitFaults > 0 || !d.decided(p):
		l.awaitFaults = max(0, l.awaitFaults-1)
		d.seen["Await failed"]++
		return errFault
	case !d.has(p):
		return pipeline.ErrDropped
	}
	l.sent = l.sent[1:]
	return nil
}

// Head may return a provisional position.
func (l *pipelinedLog) Head(context.Context) (head eventlog.Position, _ error) {
	l.travel()
	defer l.travel()
	l.set(func() { head = l.db.head().position })
	return head, nil
}

// Tail returns only durable batches, but it waits for the fate of those that are provisional when it is called.
func (l *pipelinedLog) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	var open []place
	l.set(func() {
		for i := l.db.durable; i < len(l.db.batches); i++ {
			open = append(open, placeOf(&l.db.batches[i], false))
		}
		if len(l.sent) > 0 {
			l.db.t.Errorf("Tail is called before %v are awaited or forgotten", l.sent)
		}
	})
	for _, p := range open {
		l.db.await(func() bool { return l.db.decided(p) })
	}
	l.travel()
	return l.Log.Tail(ctx, after, limit)
}

func (l *pipelinedLog) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if durable, _ := l.db.durableHead(); slices.Max(seqs) > durable {
		l.db.t.Errorf("the values of %v are read, but only seq %d is durable", seqs, durable)
		return nil, errors.New("not durable")
	}
	l.travel()
	return l.Log.Values(ctx, seqs, loan)
}

// Compact first waits until all stores have read the durable batches, as the real logs do.
func (l *pipelinedLog) Compact(ctx context.Context, seqs []int64) error {
	durable, _ := l.db.durableHead()
	var logs []*pipelinedLog
	var position eventlog.Position
	l.set(func() {
		l.db.deletions = append(l.db.deletions, deletion{slices.Clone(seqs), durable})
		logs, position = l.db.logs, eventlog.Position(l.db.durable)
	})
	for _, other := range logs {
		for other != l && other.store.Position() < position {
			other.store.Notify(position)
			if !sleep(ctx, time.Millisecond) {
				return ctx.Err()
			}
		}
	}
	l.travel()
	return l.Log.Compact(ctx, seqs)
}
