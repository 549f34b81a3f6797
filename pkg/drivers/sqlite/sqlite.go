package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// Synchronous says which failures an acknowledged batch survives.
type Synchronous int

const (
	// SynchronousFull: a batch survives a power cut. Each batch needs an fsync.
	SynchronousFull Synchronous = iota

	// UnsafeLosesAcknowledgedWritesOnPowerCut: a batch survives the end of the process,
	// but not a power cut, which may lose the newest batches. Use it only if the batches
	// are durable elsewhere. An Open with SynchronousFull may take such a loss for
	// damage.
	UnsafeLosesAcknowledgedWritesOnPowerCut
)

func (s Synchronous) pragma() string {
	if s == UnsafeLosesAcknowledgedWritesOnPowerCut {
		return "PRAGMA synchronous=NORMAL"
	}
	return "PRAGMA synchronous=FULL"
}

// Options are the options of Open.
type Options struct {
	// Dir is the data directory, which is created if it does not exist.
	Dir string

	// Synchronous is SynchronousFull by default.
	Synchronous Synchronous

	// Space has a reserve for a full disk. If it is nil, there is no reserve.
	Space *space.Watch

	// Copied says that the files are a temporary copy, which is only read. It may be the
	// result of VACUUM INTO, which needs no journal.
	Copied bool

	// Offline says that no client will be served, so that Open need not raise the revision if a
	// spill was lost. Copied implies it.
	Offline bool

	// Logger is logrus's standard logger if nil.
	Logger *logrus.Entry
}

// readerCount is the size of the read pool. On small machines SQLite gains nothing from
// more than two parallel readers. The others let a short read start while long ones run.
const readerCount = 4

// How much of the database's pages connections cache, in KiB; SQLite needs 8 KiB of
// memory per page. Rows are appended at the end of the table, and deleted in order. So
// the writer rarely needs a page again, and its cache grows only to hold a transaction of up to 2 MiB. A reader's
// cache is invalid after the next transaction, and the system has the file in memory. So
// a cache larger than some inner pages saves no measurable time.
const (
	writerCache = "PRAGMA cache_size=-256; PRAGMA cache_spill=500"
	readerCache = "PRAGMA cache_size=-256"
)

// Log is the log in one SQLite file. Its state is in groups, each in the file that works
// on it; their types say which goroutine or lock owns them.
//
// Lock order: compaction.one, writer.token, journal.mu or checkpoints.mu, scans.mu,
// connections of readers.
type Log struct {
	raised atomic.Bool // the file has raisedVersion

	fileSet   // files.go
	lifecycle // lifecycle.go

	sync   Synchronous
	logger *logrus.Entry

	writer      writer      // append.go
	head        head        // append.go
	journal     journal     // journal.go
	spill       spill       // spill.go
	receipts    receipts    // receipt.go
	readers     readPool    // read.go
	scans       scans       // scan.go
	compaction  compaction  // compact.go
	checkpoints checkpoints // checkpoint.go
	wal         walState    // checkpoint.go
	size        size        // checkpoint.go
	pages       *sqlitefile.Lookup
}

var _ eventlog.Log = (*Log)(nil)

// Open opens the log in opt.Dir, and makes it if the directory has none. The errors are
// ErrLocked, ErrForeign, ErrNewer, eventlog.ErrCorrupt, or those of the file system.
func Open(ctx context.Context, opt Options) (*Log, error) {
	for {
		l, err := openOnce(ctx, opt)
		if err == nil || !lacksSpace(err, opt.Dir) {
			return l, err
		}
		if !opt.Space.GiveUp() {
			return nil, fmt.Errorf("%w: free space on its file system; no acknowledged write is lost", err)
		}
	}
}

func openOnce(ctx context.Context, opt Options) (*Log, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	dir, err := filepath.Abs(opt.Dir)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, layout.Database)
	l := &Log{
		fileSet:     fileSet{path: path, space: opt.Space, files: make(map[string]fs.FileInfo)},
		lifecycle:   lifecycle{ended: make(chan struct{}), done: make(chan struct{})},
		sync:        opt.Synchronous,
		logger:      opt.Logger.WithField("database", path),
		writer:      writer{token: make(chan struct{}, 1)},
		readers:     readPool{idle: make(chan *conn, readerCount)},
		compaction:  newCompaction(),
		checkpoints: checkpoints{wanted: make(chan struct{}, 1), awaited: make(chan chan struct{})},
	}
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	l.wal.walBounds = boundsOf(dir)
	if l.lock, err = lockFile(path + ".lock"); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if err := removeDatabase(path + partSuffix); err != nil {
		l.logger.WithError(err).Warn("cannot remove the copy of the data that an interrupted import or restore has left")
	}
	if err = removeAsides(path); err == nil {
		err = l.open(opt.Copied)
	}
	if err == nil {
		err = l.takeSpill(opt.Copied || opt.Offline)
	}
	if err == nil {
		err = l.trackFiles("", "-wal", ".lock")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, classify(err)), l.closeConns(), l.lock.release())
	}
	l.writer.token <- struct{}{}
	l.stopped.Add(2)
	go jobs.Do(jobs.Checkpoint, l.checkpointLoop)
	go jobs.Do(jobs.Vacuum, l.vacuumLoop)
	return l, nil
}

// makeDir creates the data directory and missing directories above it. Their entries are
// durable.
func makeDir(dir string) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.Sync(filepath.Dir(dir))
}

// open checks the file, makes it if there is none, and opens the connections.
func (l *Log) open(copied bool) error {
	if err := checkLink(l.path); err != nil {
		return err
	}
	err := checkFile(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := checkRemains(l.path); err != nil {
			return err
		}
		if err = removeDatabase(l.path); err == nil { // a journal or index would be taken for the new database's
			err = create(l.path)
		}
	}
	if err == nil {
		err = checkWritable(l.path)
	}
	if err == nil && l.sync == SynchronousFull {
		err = l.openWAL(copied)
	}
	if err == nil {
		// This also makes sure that a removed -wal file does not come back after a crash.
		err = errors.Join(durable.Rewrite(l.path+"-wal"), durable.Sync(filepath.Dir(l.path)))
	}
	if err != nil {
		return err
	}
	if l.probe, err = os.Open(l.path); err != nil {
		return err
	}
	l.pages = sqlitefile.NewLookup(l.probe)
	l.journal.optional = l.sync != SynchronousFull || copied && isVacuumCopy(l.probe)
	if l.writer.conn, err = openConn(l.path,
		"PRAGMA busy_timeout=5000", // another program, such as an SQL shell, may hold a lock
		"PRAGMA journal_mode=WAL",
		"PRAGMA wal_autocheckpoint=0",
		writerCache,
		"PRAGMA cell_size_check=1",
		l.sync.pragma(),
	); err != nil {
		return err
	}
	if err := l.checkMode(); err != nil {
		return err
	}
	if err := migrate(l.writer.conn, migrations); err != nil {
		return err
	}
	if err := l.updateLive(); err != nil {
		return err
	}
	if l.checkpoints.checkpointer, err = openConn(l.path,
		"PRAGMA busy_timeout=0", "PRAGMA wal_autocheckpoint=0", "PRAGMA synchronous=FULL",
	); err != nil {
		return err
	}
	for range readerCount {
		c, err := openMode("ro", l.path,
			"PRAGMA busy_timeout=5000", "PRAGMA wal_autocheckpoint=0", readerCache,
			"PRAGMA cell_size_check=1", "PRAGMA query_only=1",
		)
		if err != nil {
			return err
		}
		l.readers.idle <- c
		l.readers.size++
	}
	if l.CheckPages() == nil {
		if l.pages.Root, err = l.writer.int(selectRoot); err != nil {
			return err
		}
	}
	return l.readState(copied)
}

// checkLink refuses a database at path that is a link, and whose WAL is therefore elsewhere.
func checkLink(path string) error {
	target, err := os.Readlink(path)
	if _, walErr := os.Stat(path + "-wal"); err == nil && errors.Is(walErr, fs.ErrNotExist) {
		return fmt.Errorf("the database is a symbolic link to %s, so SQLite would keep its WAL outside the data directory: replace the link with the file; to use another disk, move the whole data directory", target)
	}
	return nil
}

// checkRemains refuses to create the database at path beside a WAL or a journal of a lost one.
// Their acknowledged batches would be replayed into the new database, or lost.
func checkRemains(path string) error {
	if _, err := os.Stat(path + "-wal"); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the database is missing but its -wal file is there", eventlog.ErrCorrupt)
	}
	file, err := os.ReadFile(filepath.Join(filepath.Dir(path), layout.Journal))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if j := sqlitefile.ParseJournal(file, 0); len(j.Batches)+len(j.Beyond) > 0 {
		return fmt.Errorf("%w: the database is missing but its journal, %s, has writes", eventlog.ErrCorrupt, layout.Journal)
	}
	return err
}

// openWAL checks the WAL before SQLite opens the database.
func (l *Log) openWAL(copied bool) error {
	index, err := sqlitefile.ReadIndex(l.path)
	if err == nil {
		err = sqlitefile.CheckWAL(l.path, index)
	}
	if errors.Is(err, sqlitefile.ErrMissing) && !absent(l.path+"-wal") {
		err = nil // a power cut can leave an empty WAL without any loss, so the receipt decides
	}
	if err == nil {
		err = checkStaleWAL(l.path)
	}
	return l.advise(err, copied)
}

// checkMode makes sure that the settings are active: SQLite may ignore them without an
// error.
func (l *Log) checkMode() error {
	mode := ""
	if err := l.writer.query(func(row row) error { mode, _ = row[0].(string); return nil }, "PRAGMA journal_mode"); err != nil {
		return err
	}
	if mode != "wal" {
		return fmt.Errorf("the file system does not allow SQLite's WAL mode (shared memory and locks are needed): journal mode is %q", mode)
	}
	return checkVacuum(l.writer.conn)
}

// checkVacuum makes sure that the file can give free pages back.
func checkVacuum(c *conn) error {
	vacuum, err := c.int("PRAGMA auto_vacuum")
	if err == nil && vacuum != 2 {
		err = fmt.Errorf("%w: auto_vacuum is %d, not incremental: another program has changed the database, or its header is corrupt", ErrForeign, vacuum)
	}
	return err
}

// readState reads the head and the counters from the file, and empties the WAL and the
// journal that a killed process has left.
func (l *Log) readState(copied bool) error {
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return err
	}
	if err := l.checkEnd(); err != nil {
		return l.advise(classify(err), copied)
	}
	err := l.writer.query(func(row row) error {
		newest := rowOf(row)
		r, err := newest.Loaded()
		if err != nil {
			return err
		}
		l.head.seq = r.Seq
		l.head.position.Store(int64(r.Position))
		return nil
	}, "SELECT seq, header, key FROM log ORDER BY seq DESC LIMIT 1")
	if err != nil {
		return l.advise(classify(err), copied)
	}
	return l.takeJournal(copied)
}

// Head implements eventlog.Log. Only this Log writes, so it knows the head.
func (l *Log) Head(ctx context.Context) (eventlog.Position, error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return 0, err
	}
	return eventlog.Position(l.head.position.Load()), nil
}

// Close implements eventlog.Log. It waits for calls that are under way. An error may say
// that acknowledged batches are lost, because the files were removed.
func (l *Log) Close() error {
	if !l.closed.CompareAndSwap(false, true) {
		return eventlog.ErrClosed
	}
	close(l.done)
	l.stopped.Wait()
	<-l.writer.token
	var err error
	if l.failed.Load() == nil {
		if l.endJournal() == nil { // the next Open does both if the database is locked or the disk full
			_ = l.endSpill()
		}
		err = errors.Join(l.checkFiles(), l.Err())
	}
	return errors.Join(err, l.closeConns(), l.lock.release())
}

// closeConns closes the connections. SQLite checkpoints and removes the WAL when it
// closes the last one. This is the writer. If the log has failed, the WAL may be wrong,
// so the last one is then a reader, which cannot do this. A WAL that was merely removed is
// still open and sound, and this is the last chance to save its writes.
func (l *Log) closeConns() error {
	walGone := absent(l.path + "-wal")
	conns := []*conn{l.writer.conn, l.checkpoints.checkpointer}
	for range l.readers.size {
		conns = append(conns, <-l.readers.idle)
	}
	if l.Err() == nil || walGone && errors.Is(l.Err(), removedError(l.path+"-wal")) {
		slices.Reverse(conns)
	}
	if l.scans.cursor != nil {
		l.scans.cursor.Close()
	}
	var errs []error
	for _, c := range conns {
		if c != nil {
			errs = append(errs, c.close())
		}
	}
	if l.pages != nil {
		l.pages.Close()
	}
	l.journal.mu.Lock() // a Journal may be under way
	defer l.journal.mu.Unlock()
	if l.journal.file != nil {
		errs = append(errs, l.journal.file.Close())
	}
	if l.spill.file != nil {
		errs = append(errs, l.spill.file.Close())
	}
	errs = append(errs, l.receipts.close())
	// A WAL that remains still needs its receipt. So does one that SQLite did not remove itself:
	// only the receipt shows whether the database has its writes.
	if (l.journal.file != nil || l.receipts.journal != nil) && l.journal.salt == 0 && !walGone && absent(l.path+"-wal") {
		errs = append(errs, remove(l.path+journalSuffix))
	}
	for _, f := range []*os.File{l.probe, l.header} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
