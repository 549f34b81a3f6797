package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// spillBytes bounds the batches that are not durable.
const spillBytes = 8 << 20

// spill holds batches that clients may see before they are durable, so that they survive
// kill -9. It is never synced. Package writebehind has the reasoning, and spillfile.go the files.
//
//	BeginSpill  creates the files; then the database notes, in its schema version, that clients
//	            may have seen more than it has
//	Spill       writes an entry for each batch
//	endSpill    in Close: removes that note, and then the files
//	takeSpill   in Open after a crash: appends what only the spill has; then removes the note,
//	            and raises the revision unless that was certainly everything
type spill struct {
	noted bool // in the schema version; belongs to the holder of writer's token

	failed    atomic.Pointer[time.Time] // when an entry last could not be written
	displaced atomic.Bool               // the shared memory was full at the start, so the spill is on the disk

	mu      sync.Mutex // never held during an fsync
	file    *os.File   // mu; nil if there is no spill
	salt    uint64     // mu
	ring               // mu; of spillBlocks
	emptied time.Time  // mu; when the file was last truncated
}

// failing reports whether an entry has failed recently. Others may fit into a page that the file already has.
func (s *spill) failing() bool {
	at := s.failed.Load()
	return at != nil && time.Since(*at) < 30*time.Second
}

// BeginSpill prepares for Spill. From now until Close, a power cut makes the next Open raise the
// revision, and releases that do not know the spill refuse the database.
func (l *Log) BeginSpill(ctx context.Context) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	if err := l.mark(); err != nil {
		return err
	}
	file, salt, err := l.createSpill()
	if err != nil {
		return err
	}
	if err = l.noteSpill(true, nil); err == nil {
		err = l.fail(l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)")) // Load is faster without a WAL
	}
	s := &l.spill
	s.mu.Lock()
	defer s.mu.Unlock()
	s.file, s.salt, s.pages = file, salt, spillBytes/spillBlock
	return err
}

// Spill hands batch to the operating system without waiting for the disk, and returns its
// encoding. The caller later appends the batch to the database. All earlier batches must be
// spilled or durable. The result is nil if there is no room; then nothing was done.
func (l *Log) Spill(batch *eventlog.Batch) []byte {
	size := addedBytes([]*eventlog.Batch{batch}) - pageSize
	if size > spillBytes/2 || l.space.Full() {
		return nil
	}
	entry := eventlog.AppendBatch(make([]byte, entryHeader, size+64*int64(len(batch.Records)+1)), batch)
	blocks, now := (int64(len(entry))+spillBlock-1)/spillBlock, time.Now()

	s := &l.spill
	s.mu.Lock()
	defer s.mu.Unlock()
	block := s.room(blocks, l.head.position.Load())
	if block == 0 {
		return nil
	}
	if len(s.pending) == 0 && now.Sub(s.emptied) > time.Second {
		s.emptied = now
		_ = s.file.Truncate(spillBlock) // only to release the memory of a burst
	}
	sqlitefile.SealEntry(entry, s.salt, batch.Position(), len(entry)-entryHeader)
	if _, err := s.file.WriteAt(entry, block*spillBlock); err != nil {
		_, _ = s.file.WriteAt(make([]byte, entryHeader), block*spillBlock) // in case the missing bytes were there already
		if !s.failing() {
			l.logger.WithError(err).Warn(hints.LazyFlag + " cannot write its file, so lease renewals and Events wait for the disk; it resumes once " + filepath.Dir(s.file.Name()) + " has space")
		}
		s.failed.Store(new(now))
		return nil
	}
	s.pending, s.next = append(s.pending, entryRef{int64(batch.Position()), block}), block+blocks
	l.writer.noteCommit(now)
	return entry[entryHeader:]
}

// noteSpill sets or removes the note, in one transaction with also, which may be nil. The caller
// holds writer's token.
func (l *Log) noteSpill(noted bool, also func() error) error {
	err := l.retryOnFull(0, func() error {
		return l.transact(func(func() bool) error {
			version, err := l.writer.int("PRAGMA user_version")
			if err == nil && also != nil {
				err = also()
			}
			if err != nil {
				return err
			}
			return l.writeVersion(version >= journaledVersion, noted)
		})
	})
	if err == nil {
		l.spill.noted = noted
	}
	return err
}

// endSpill says that the database has everything, if it has. The caller holds writer's token.
func (l *Log) endSpill() error {
	s := &l.spill
	s.mu.Lock()
	s.pages = 0 // no room for further batches
	done := s.file != nil && s.drained(l.head.position.Load())
	s.mu.Unlock()
	if !done {
		return nil
	}
	if err := l.noteSpill(false, nil); err != nil {
		return err
	}
	l.removeSpill()
	return nil
}

// takeSpill recovers from a crash between BeginSpill and Close. A reader leaves it to the next
// server to raise the revision, which would hide the old versions. Nobody else has the Log yet.
func (l *Log) takeSpill(reader bool) error {
	if !l.spill.noted {
		l.removeSpill()
		return nil
	}
	batches, complete := l.readSpill()
	raise := !complete && !reader
	if err := l.head.check(batches); err != nil {
		return fmt.Errorf("%w: %s does not continue where the database ends: %w", eventlog.ErrCorrupt, l.path+spillSuffix, err)
	}
	if len(batches) > 0 {
		if err := l.appendAll(batches); err != nil {
			return err
		}
		l.logger.WithField("batches", len(batches)).Info("recovered the writes that " + hints.LazyFlag + " had not synced yet")
	}
	var jump *eventlog.Batch
	err := l.noteSpill(!complete && reader, func() (err error) {
		if raise {
			jump, err = l.insertJump()
		}
		return err
	})
	if err != nil {
		return err
	}
	if raise {
		l.head.note(jump)
		l.logger.WithField("revision", jump.Records[0].Revision.Main).Warn("keelson ran with " + hints.LazyFlag + " and did not stop normally, so the newest lease renewals and Events may be lost; raised the revision, so that clients list again")
	} else if !complete {
		l.logger.Warn("this data is from a server with " + hints.LazyFlag + " that had not stopped normally, so it may lack the newest lease renewals and Events, and a copy would reuse their revisions: to avoid that, first start the server and stop it normally")
	}
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return err
	}
	if !l.spill.noted {
		l.removeSpill()
	}
	return nil
}

// insertJump raises the revision in the current transaction, and compacts all earlier ones.
func (l *Log) insertJump() (*eventlog.Batch, error) {
	k, err := readKept(l.writer.conn)
	if err != nil {
		return nil, err
	}
	err = l.writer.query(func(row row) error {
		stored := rowOf(row)
		r, err := stored.Loaded()
		if err == nil && (r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete) {
			k.revision = max(k.revision, r.Revision.Main)
			return errLimitReached
		}
		return err
	}, "SELECT seq, header, key FROM log ORDER BY seq DESC")
	if err != nil && !errors.Is(err, errLimitReached) {
		return nil, err
	}
	k.revision = max(k.revision, 1) + bump.Lazy
	head := l.head.now()
	jump := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: []eventlog.Record{{
		Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: k.revision},
	}}}
	if err := l.insert(jump); err != nil {
		return nil, err
	}
	return jump, writeKept(l.writer.conn, k)
}

// eraseSpill zeroes everything but the entries that the database lacks.
func (l *Log) eraseSpill() error {
	s := &l.spill
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return nil
	}
	content, err := readSpillFile(s.file)
	if err != nil {
		return err
	}
	end := spillBlock
	for at, data := range spillEntries(content, l.head.position.Load()) {
		if _, err := s.file.WriteAt(make([]byte, at-end), int64(end)); err != nil {
			return err
		}
		end = at + entryHeader + len(data)
	}
	return s.file.Truncate(int64(end))
}
