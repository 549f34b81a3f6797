package sqlite

import (
	"context"
	"errors"
	"testing"
	"time"
)

// FailAppend makes the next commit fail. If persisted is set, the commit is done first.
func (l *Log) FailAppend(persisted bool) {
	_ = l.MarkInUse(context.Background()) // or its commit would be the next one; the append reports a failure
	l.writer.onCommit = func(commit func() error) error {
		if persisted {
			if err := commit(); err != nil {
				return err
			}
		}
		return errors.New("injected fault")
	}
}

// RestartWAL runs the checkpoint after which the next batch starts at the beginning of
// the WAL.
func (l *Log) RestartWAL() error { return l.fail(l.restartWAL()) }

// Doom notes records to delete, which the next batches then do.
func (l *Log) Doom(seqs []int64) error { return l.scheduleDeletes(context.Background(), seqs) }

// Pace makes a compaction independent of the clock: it deletes everything in one
// transaction or, with slowly, one run of records in each.
func (l *Log) Pace(slowly bool) error {
	if err := l.acquire(context.Background()); err != nil {
		return err
	}
	defer l.release()
	set := func() {
		const run = 4
		l.compaction.pace.batch, l.compaction.chunk = time.Hour, run
		if slowly {
			l.compaction.pace.batch = 0
		}
		l.compaction.pace.last = time.Now().Add(time.Hour) // it is never idle
	}
	set()
	l.writer.onCommit = func(commit func() error) error {
		set()
		return commit()
	}
	return nil
}

// ShrinkCache limits the writer's cache to 10 pages. A larger batch then goes to the WAL
// before its COMMIT.
func (l *Log) ShrinkCache() error {
	if err := l.acquire(context.Background()); err != nil {
		return err
	}
	defer l.release()
	return l.writer.exec("PRAGMA cache_size=10; PRAGMA cache_spill=10")
}

// SpillToDisk hides the shared memory from a test that is not parallel.
func SpillToDisk(t *testing.T) {
	was := memoryLasts
	memoryLasts = func() bool { return false }
	t.Cleanup(func() { memoryLasts = was })
}

// NeedSharedMemory lets a test that is not parallel use the shared memory, even a container's.
func NeedSharedMemory(t *testing.T) {
	if absent(sharedMemory) {
		t.Skip("this system has no " + sharedMemory)
	}
	SpillToDisk(t)
	memoryLasts = func() bool { return true }
}

// SpillPath returns the file that has the entries of the spill.
func (l *Log) SpillPath() string { return l.spill.file.Name() }
