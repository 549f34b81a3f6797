package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// trim takes some of what compaction has freed out of the index, and passes it to the
// deleter. It continues after the next batch.
func (s *Store) trim(ctx context.Context) {
	st := s.tip()
	if n := len(s.flights.list); st.trimmed() || n > 0 && s.flights.list[n-1].ev == nil {
		return
	}
	next := st.edit()
	freed, of := next.trim(trimSlice)
	var corpses []deadVersion
	switch {
	case s.opt.Archive == nil:
	case of == stageSuperseded:
		corpses = st.garbage.superseded[:len(freed)]
	case of == stageTombstones:
		corpses = st.garbage.tombstones[:len(freed)]
	}
	through := int64(-1)
	if next.trimmed() {
		through = next.compacted
	} else {
		s.queue.wakeUp()
	}
	s.launch(ctx, &flight{state: &next, read: nothing, show: func() error {
		for _, seq := range freed {
			s.values.cache.drop(seq)
		}
		s.values.damaged.drop(freed)
		close(s.swapState(next))
		s.deleter.addVersions(corpses, next.compacted)
		s.deleter.add(freed, of, through)
		return nil
	}})
}

// noteTrimmed tells the deleter if the newest compaction of st, which is published, frees nothing more.
func (s *Store) noteTrimmed(st *state) {
	if st.trimmed() {
		s.deleter.add(nil, 0, st.compacted)
	}
}

// deleter deletes records from the log, while the committer continues. What is left over
// when it stops is found again at the next start.
//
// Keys are overwritten in any order, so the records that one slice of the index frees
// are scattered in the log. Many freed records together form few long runs, and the log
// can delete these in whole pages. So the deleter waits until the index is trimmed. It
// begins earlier if so much is pending that the older half will hardly become denser.
type deleter struct {
	log    eventlog.Log
	logger *logrus.Entry
	wake   chan struct{} // 1 buffered

	onCompact func(records int, took time.Duration) // Options.OnCompact

	archive *archive.Archive            // keeps what is deleted; nil: nobody does
	sync    func(context.Context) error // Store.Sync: the archive must not get ahead of the disk
	saved   int64                       // archive has all that the compaction at this revision frees; run's

	mu        sync.Mutex
	pending   [stages][]int64 // seqs to delete, an earlier stage before a later one
	partial   bool            // more records will be added to pending
	target    int64           // once pending is empty, everything that the compaction at this revision frees is deleted
	completed int64           // everything that the compaction at this revision frees is deleted
	changed   chan struct{}   // closed when completed changes or the deleter stops
	stopped   bool
	unsaved   archive.Freed // the versions among pending that archive has not got yet
}

func newDeleter(log eventlog.Log, logger *logrus.Entry) *deleter {
	return &deleter{
		log: log, logger: logger, onCompact: func(int, time.Duration) {},
		wake: make(chan struct{}, 1), target: -1, completed: -1, saved: -1, changed: make(chan struct{}),
	}
}

// add queues seqs of a stage for deletion. through is the compact revision if
// everything that this compaction frees has been queued by now, and -1 if more will
// come.
func (d *deleter) add(seqs []int64, of stage, through int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[of] = append(d.pending[of], seqs...)
	was := d.partial
	d.partial = through < 0
	if d.partial && len(d.pending[stageSuperseded]) < earlyDeleteThreshold || !was && len(seqs) == 0 && through <= d.target {
		return
	}
	d.target = max(d.target, through)
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// addVersions queues versions for the archive, before add queues them for deletion.
func (d *deleter) addVersions(corpses []deadVersion, compacted int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsaved.Compacted = compacted
	for _, c := range corpses {
		if archive.IsNoise([]byte(c.key)) {
			d.unsaved.Noise = append(d.unsaved.Noise, c.seq)
		} else {
			d.unsaved.Seqs = append(d.unsaved.Seqs, c.seq)
		}
	}
}

// addGaps queues gaps for the archive, before the compaction that crosses them.
func (d *deleter) addGaps(gaps []pack.Gap) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsaved.Gaps = append(d.unsaved.Gaps, gaps...)
}

// save passes the versions of all stages to the archive at once. So after a crash the log has
// deleted either nothing of a compaction, or only what the archive has. The caller calls done
// after its deletion.
func (d *deleter) save(ctx context.Context) (done func()) {
	d.mu.Lock()
	freed := d.unsaved
	d.unsaved.Seqs, d.unsaved.Noise = nil, nil
	freed.Complete = !d.partial && d.target >= freed.Compacted
	freed.Compacted = max(freed.Compacted, d.target)
	d.mu.Unlock()
	if d.archive == nil || len(freed.Seqs)+len(freed.Noise) == 0 && (!freed.Complete || freed.Compacted <= d.saved) {
		return func() {}
	}
	if d.sync(ctx) != nil { // ctx or the log has ended, so nothing is deleted either
		return func() {}
	}
	if freed.Complete {
		d.saved = freed.Compacted
	}
	return d.archive.Save(ctx, d.log, freed)
}

// earlyDeleteThreshold is the number of pending records at which the deleter starts on the
// older half, without waiting for the rest.
const earlyDeleteThreshold = 100_000

// take returns the seqs to delete next, in ascending order. If there are none,
// everything that the compaction at revision through has freed is deleted; -1 means no
// compaction.
func (d *deleter) take() (seqs []int64, through int64) {
	seqs, through, partial := d.takeStage()
	slices.Sort(seqs)
	if partial {
		half := len(seqs) / 2
		d.mu.Lock()
		d.pending[stageSuperseded] = append(d.pending[stageSuperseded], seqs[half:]...)
		d.mu.Unlock()
		seqs = seqs[:half]
	}
	return seqs, through
}

// takeStage takes the pending seqs of the next stage, and reports whether more of them
// will come.
func (d *deleter) takeStage() (seqs []int64, through int64, partial bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.partial && len(d.pending[stageSuperseded]) < earlyDeleteThreshold {
		return nil, -1, false
	}
	for i := range d.pending {
		if seqs := d.pending[i]; len(seqs) > 0 {
			d.pending[i] = nil
			return seqs, -1, d.partial
		}
	}
	return nil, d.target, false
}

// finish notes that everything which the compaction at revision through frees is
// deleted, or that the deleter has stopped.
func (d *deleter) finish(through int64, stopped bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.completed = max(d.completed, through)
	d.stopped = d.stopped || stopped
	close(d.changed)
	d.changed = make(chan struct{})
}

// run deletes what add queues, until ctx ends. An error means that the log must not be
// used any more.
func (d *deleter) run(ctx context.Context) error {
	defer d.finish(-1, true)
	var (
		start   time.Time   // when the deletions began that are not logged yet
		deleted int         // their number
		logged  = int64(-1) // the newest compact revision that was logged
	)
	for {
		select {
		case <-d.wake:
		case <-ctx.Done():
			return nil
		}
		for more := true; more; {
			seqs, through := d.take()
			if deleted == 0 {
				start = time.Now()
			}
			if err := d.delete(ctx, seqs); err != nil || ctx.Err() != nil {
				return err
			}
			deleted += len(seqs)
			if more = len(seqs) > 0; more {
				continue
			}
			if through > logged && deleted > 0 {
				took := time.Since(start)
				d.onCompact(deleted, took)
				d.logger.WithFields(logrus.Fields{
					"compacted": through, "records": deleted, "took": took.Round(time.Millisecond).String(),
				}).Info("compaction finished")
				logged, deleted = through, 0
			}
			if through >= 0 {
				d.finish(through, false)
			}
		}
	}
}

// delete deletes seqs. It tries again until it succeeds, ctx ends, or the log fails.
func (d *deleter) delete(ctx context.Context, seqs []int64) error {
	defer jobs.BeginChore()()
	defer d.save(ctx)()
	for said := false; len(seqs) > 0 && ctx.Err() == nil; said = true {
		err := d.log.Compact(ctx, seqs)
		jobs.Report(ctx, jobs.Compaction, err)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			continue // the next start finds the records again
		case isFinal(err):
			return fmt.Errorf("deleting compacted records: %w", err)
		}
		if !said {
			d.logger.WithError(err).Warn("cannot delete compacted records; trying again every second")
		}
		jobs.Sleep(ctx, time.Second)
	}
	return nil
}

// idle reports whether everything that a compaction at revision frees is deleted.
func (d *deleter) idle(revision int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.completed >= revision
}

// wait waits until everything that a compaction at revision frees is deleted.
func (d *deleter) wait(ctx context.Context, revision int64) error {
	for {
		d.mu.Lock()
		reached, stopped, changed := d.completed, d.stopped, d.changed
		d.mu.Unlock()
		switch {
		case reached >= revision:
			return nil
		case stopped:
			return ErrStopped
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
