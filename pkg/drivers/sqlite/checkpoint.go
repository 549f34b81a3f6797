package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// Only keelson makes checkpoints, which copy the WAL into the database:
//
//	bytes in the WAL
//	walTarget   not copied yet: a PASSIVE checkpoint runs beside the writer.
//	walRestart  in all: then the writer waits while the few remaining frames are
//	            copied, and for readers, whose transactions are short. The next
//	            batch starts at the beginning of the WAL. The file keeps its size:
//	            an fsync costs less if the blocks are allocated already.
//	walLimit    in all: the writer itself waits for such a checkpoint. The file
//	            can grow further only while another program (an SQL shell) reads
//	            in a long transaction. That is logged, and writes go on.
//	idle        the rest is copied, and the file truncated.
//
// Compact and Defragment could fill the WAL much faster than a slow disk empties it. So they
// wait for a checkpoint after each walStep, which keeps the fsyncs of batches short.
//
// On a file system below 1 GiB these limits are smaller in proportion, except walStep.
const (
	walTarget  = 8 << 20
	walRestart = 24 << 20
	walLimit   = 48 << 20
	walStep    = 1 << 20
	largeDisk  = 1 << 30
	smallShare = 64 // the least share of each limit

	frameSize = sqlitefile.FrameSize
	walHeader = sqlitefile.WALHeader

	// The sizes are queried once per this many bytes. Queries after each batch would take
	// a sixth of the CPU time of a small batch.
	countEvery = 256 << 10

	idleAfter = 30 * time.Second
	retryWait = time.Second
)

// walBounds has the three limits for a file system.
type walBounds struct{ target, restart, limit int64 }

func boundsOf(dir string) walBounds {
	size := int64(largeDisk)
	if total, _, err := durable.Space(dir); err == nil { // else the size is unknown
		size = max(min(size, total), largeDisk/smallShare)
	}
	part := func(n int64) int64 { return n / smallShare * (size / (largeDisk / smallShare)) }
	return walBounds{target: part(walTarget), restart: part(walRestart), limit: part(walLimit)}
}

// checkpoints makes checkpoints, beside the writer or while it waits.
type checkpoints struct {
	wanted    chan struct{}      // buffered; asks for a checkpoint beside the writer
	awaited   chan chan struct{} // asks for one even if none is due; the channel is closed afterwards
	notBefore time.Time          // after another program has held one up, batches ask for none until then; under writer's token

	mu           sync.Mutex // held during a checkpoint
	checkpointer *conn      // mu; makes them

	// Only the holder of mu writes these.
	done    atomic.Int64 // completed checkpoints
	took    atomic.Int64 // nanoseconds of all checkpoints
	reached atomic.Int64 // the database file is complete up to this position
}

// walState describes the WAL when it was last checked. The holder of writer's token or of
// checkpoints.mu writes it.
type walState struct {
	walBounds
	frames atomic.Int64 // valid frames
	copied atomic.Int64 // frames that are also in the database
	bytes  atomic.Int64 // size of the file
}

// due reports whether it is time for a checkpoint beside the writer.
func (w *walState) due() bool {
	frames := w.frames.Load()
	return frames*frameSize >= w.restart || (frames-w.copied.Load())*frameSize >= w.target
}

// size is the size of the database when countPages last counted it. The holder of
// writer's token writes it.
type size struct {
	pages     atomic.Int64
	free      atomic.Int64 // free pages
	leastFree atomic.Int64 // the fewest since returnUnused has reset this
	uncounted atomic.Int64 // about how many bytes batches have added since
}

// Stats are figures for metrics.
type Stats struct {
	WALBytes       int64         // size of the WAL file
	WALFrames      int64         // valid pages in it
	Pages          int64         // of the database
	FreePages      int64         // of those, free
	Checkpoints    int64         // completed
	CheckpointTime time.Duration // spent in them
	// Checkpointed is a position up to which the database file alone is durable, if
	// Options.Synchronous is not SynchronousFull. With SynchronousFull, the file and its
	// WAL together are durable.
	Checkpointed eventlog.Position
	// SpillFull: the shared memory had no space in BeginSpill, or a moment ago.
	SpillFull bool
}

// Stats returns the current figures. It is cheap.
func (l *Log) Stats() Stats {
	return Stats{
		WALBytes:       l.wal.bytes.Load(),
		WALFrames:      l.wal.frames.Load(),
		Pages:          l.size.pages.Load(),
		FreePages:      l.size.free.Load(),
		Checkpoints:    l.checkpoints.done.Load(),
		CheckpointTime: time.Duration(l.checkpoints.took.Load()),
		Checkpointed:   eventlog.Position(l.checkpoints.reached.Load()),
		SpillFull:      l.spill.displaced.Load() || l.spill.failing(),
	}
}

// Size implements eventlog.Log.
func (l *Log) Size() eventlog.Size {
	pages, free, more := l.size.pages.Load(), l.size.free.Load(), l.size.uncounted.Load()
	return eventlog.Size{
		Total: pages*pageSize + l.wal.bytes.Load() + more,
		InUse: (pages-free)*pageSize + more,
	}
}

// countPages notes the size of the database as the writer sees it, inside its transaction
// or outside.
func (l *Log) countPages() error {
	pages, err := l.writer.int("PRAGMA page_count")
	if err != nil {
		return err
	}
	free, err := l.writer.int("PRAGMA freelist_count")
	if err != nil {
		return err
	}
	l.size.pages.Store(pages)
	l.size.free.Store(free)
	if free < l.size.leastFree.Load() {
		l.size.leastFree.Store(free)
	}
	l.size.uncounted.Store(0)
	return nil
}

// noteCommit notes when the newest batch became durable.
func (w *writer) noteCommit(now time.Time) { w.lastCommit.Store(now.UnixNano()) }

// afterCommit notes the size of the WAL and starts a checkpoint if one is due. The caller
// holds the token. Its batch is durable whatever happens here.
func (l *Log) afterCommit() {
	now := time.Now()
	l.writer.noteCommit(now)
	if !l.writer.countDue {
		return
	}
	wal, err := l.writer.ints("PRAGMA wal_checkpoint(NOOP)") // busy, frames, copied
	if err != nil {
		l.backgroundError(err, checkpointFailed)
		return
	}
	used := wal[1]*frameSize + walHeader
	l.wal.frames.Store(wal[1])
	l.wal.copied.Store(wal[2])
	l.wal.bytes.Store(max(l.wal.bytes.Load(), used))
	switch {
	case now.Before(l.checkpoints.notBefore):
	case used >= l.wal.limit:
		if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
			l.backgroundError(err, checkpointFailed)
		}
	case l.wal.due():
		select {
		case l.checkpoints.wanted <- struct{}{}:
		default: // it was asked for already
		}
	}
}

// checkpointLoop makes all checkpoints except the writer's, until Close.
func (l *Log) checkpointLoop() {
	defer l.stopped.Done()
	idle := time.NewTicker(idleAfter / 2)
	defer idle.Stop()
	fileCheck := time.NewTicker(fileCheckInterval)
	defer fileCheck.Stop()
	for {
		var err error
		select {
		case <-l.done:
			return
		case <-l.checkpoints.wanted:
			if l.wal.due() { // no other checkpoint has run since this one was asked for
				err = l.checkpointInBackground()
			}
		case done := <-l.checkpoints.awaited:
			if err := l.checkpointInBackground(); err != nil && !errors.Is(err, eventlog.ErrClosed) {
				l.backgroundError(err, checkpointFailed)
			}
			close(done)
		case <-idle.C:
			err = l.checkpointIdle()
		case <-fileCheck.C:
			if l.failed.Load() == nil {
				err = l.checkFiles()
			}
		}
		if err != nil && !errors.Is(err, eventlog.ErrClosed) {
			l.backgroundError(err, checkpointFailed)
		}
	}
}

const checkpointFailed = "a checkpoint failed; it will be retried"

// awaitCheckpoint waits for an attempt to copy the WAL beside the writer. The caller does not hold the token.
// A checkpoint that fails is no error here, because compaction must continue on a full disk.
func (l *Log) awaitCheckpoint(ctx context.Context) error {
	done := make(chan struct{})
	for request := l.checkpoints.awaited; ; request = nil {
		select {
		case request <- done:
		case <-done:
			return nil
		case <-l.done:
			return eventlog.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkpointInBackground copies most of the WAL while the writer goes on. If the WAL is long
// enough, the next batch then starts at its beginning.
func (l *Log) checkpointInBackground() error {
	if l.wal.frames.Load()*frameSize >= l.wal.restart {
		return l.restartWAL()
	}
	return l.checkpointPassive()
}

// restartWAL copies the whole WAL, so that the next batch starts at its beginning. It
// first copies twice beside the writer, so that the writer waits only for a small rest.
func (l *Log) restartWAL() error {
	for range 2 {
		if err := l.checkpointPassive(); err != nil {
			return err
		}
	}
	if err := l.acquire(context.Background()); err != nil {
		return err
	}
	defer l.release()
	if l.wal.bytes.Load() > l.wal.limit {
		return l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)")
	}
	return l.checkpointAll("PRAGMA wal_checkpoint(RESTART)")
}

// checkpointPassive copies as much as it can without waiting for anybody.
func (l *Log) checkpointPassive() error {
	l.checkpoints.mu.Lock()
	defer l.checkpoints.mu.Unlock()
	if err := l.Err(); err != nil {
		return err // the content of the WAL may be wrong
	}
	start, head := time.Now(), l.head.position.Load()
	res, err := l.copyWAL("PRAGMA wal_checkpoint(PASSIVE)")
	l.checkpoints.took.Add(int64(time.Since(start)))
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	l.wal.copied.Store(res[2])
	if res[0] != 0 || res[1] != res[2] {
		return nil
	}
	return l.copied(head)
}

// copyWAL runs a checkpoint. It returns whether the checkpoint was held up, the number of
// frames in the WAL, and how many of them are copied. The caller holds checkpoints.mu.
func (l *Log) copyWAL(pragma string) (res []int64, err error) {
	l.pages.Invalidate()
	defer l.pages.Invalidate()
	err = l.retryOnFull(0, func() error {
		res, err = l.checkpoints.checkpointer.ints(pragma)
		return err
	})
	return res, err
}

// copied notes that the database file has everything up to head. The caller holds
// checkpoints.mu.
//
// If the writer is a little slower than the checkpoints, it starts the WAL over again and
// again without a RESTART. SQLite then syncs the file, but not if new frames have come
// meanwhile. So copied syncs it.
func (l *Log) copied(head int64) error {
	if l.sync != SynchronousFull { // with SynchronousFull nobody asks whether the file alone is durable
		if err := l.probe.Sync(); err != nil {
			return fmt.Errorf("checkpoint: %w: %w", eventlog.ErrFailed, err)
		}
	}
	l.checkpoints.done.Add(1)
	l.checkpoints.reached.Store(head)
	return nil
}

// checkpointIdle empties the WAL if nothing was written for some time, so that a start
// after a crash has nothing to replay.
func (l *Log) checkpointIdle() error {
	if l.wal.bytes.Load()+l.size.uncounted.Load() == 0 || time.Since(time.Unix(0, l.writer.lastCommit.Load())) < idleAfter {
		return nil
	}
	if err := l.checkpointPassive(); err != nil {
		return err
	}
	if err := l.acquire(context.Background()); err != nil {
		return err
	}
	defer l.release()
	return l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)")
}

// Checkpoint makes everything that was appended before durable in the database file
// itself, whatever Options.Synchronous says. It fails if another process reads the
// database.
func (l *Log) Checkpoint(ctx context.Context) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return err
	}
	if at, head := l.checkpoints.reached.Load(), l.head.position.Load(); at < head {
		return fmt.Errorf("the database was checkpointed only up to position %d of %d: another process has it open", at, head)
	}
	return nil
}

// checkpointAll copies the whole WAL, so that the next batch starts at its beginning. The
// caller holds the token, or nobody else has the Log yet. It is no error if a reader in
// another process holds the checkpoint up.
func (l *Log) checkpointAll(pragma string) error {
	l.checkpoints.mu.Lock()
	defer l.checkpoints.mu.Unlock()
	start := time.Now()
	// Reads must not wait for the fsyncs. Once the older transactions have ended, a PASSIVE
	// checkpoint can copy and sync everything beside the readers.
	l.readers.holdAll()()
	if _, err := l.copyWAL("PRAGMA wal_checkpoint(PASSIVE)"); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	defer l.readers.holdAll()()
	res, err := l.copyWAL(pragma)
	l.checkpoints.took.Add(int64(time.Since(start)))
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	if err := l.countPages(); err != nil {
		return err
	}
	wal := int64(0)
	switch info, err := os.Stat(l.path + "-wal"); {
	case err == nil:
		wal = info.Size()
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	l.wal.bytes.Store(wal)
	if busy := res[0] != 0; busy {
		l.wal.frames.Store(max(res[1], 0)) // -1: the checkpoint did not start
		l.wal.copied.Store(max(res[2], 0))
		l.checkpoints.notBefore = time.Now().Add(retryWait)
		l.logger.WithField("wal_bytes", wal).
			Warn("another process holds a long read transaction: the WAL grows until that transaction ends")
		return nil
	}
	l.wal.frames.Store(0)
	l.wal.copied.Store(0)
	return l.copied(l.head.position.Load())
}
