package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// ImportOptions are the options of NewImporter.
type ImportOptions struct {
	// Dir is the data directory, which is created if it does not exist. Nobody else can
	// open it before the import has ended.
	Dir string

	// Replace lets the import replace an existing database. Without it there must be
	// none.
	Replace bool

	// ClusterID is stored with the data unless it is 0; see Log.ClusterID.
	ClusterID uint64

	// Name, unless it is empty, is written to NameFile: 16 hexadecimal digits.
	Name string

	// OnReplace, with Replace, removes what belongs to the old database. It is called
	// when the old database can no longer be opened, and the new one not yet. After a
	// crash it is called again.
	OnReplace func() error

	// OnInstalled, unless nil, is called when the new database is in its place, before
	// anybody else can open it.
	OnInstalled func() error
}

// Importer makes a database from records, all or nothing. It writes them to another file,
// which gets the database's name when it is complete and durable.
type Importer struct {
	opt     ImportOptions
	path    string   // of the database
	made    []string // the directories that did not exist, the innermost first
	marked  bool     // the file begun was written in the place of the database
	lock    *fileLock
	conn    *conn    // writes the new file; nil after the end
	file    *os.File // the same file, for pacer
	pacer   *paced.Writer
	rows    int64
	floor   int64
	newest  eventlog.Record
	scratch []byte

	onStep func() error // called before each step of install, for tests; else nil
}

// NewImporter begins an import, which Finish or Abort ends. The errors are ErrExists,
// ErrLocked, or those of the file system. After an error nothing has changed.
func NewImporter(opt ImportOptions) (*Importer, error) {
	dir, err := filepath.Abs(opt.Dir)
	if err != nil {
		return nil, err
	}
	im := &Importer{opt: opt, path: filepath.Join(dir, layout.Database)}
	for d := dir; absent(d); d = filepath.Dir(d) {
		im.made = append(im.made, d)
	}
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("import into %s: %w", dir, err)
	}
	if im.lock, err = lockFile(im.path + ".lock"); err != nil {
		return nil, fmt.Errorf("import into %s: %w", dir, err)
	}
	if err := im.begin(); err != nil {
		return nil, errors.Join(fmt.Errorf("import into %s: %w", dir, im.unchanged(err)), im.leave())
	}
	return im, nil
}

func absent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// CheckImport returns the errors of NewImporter that can be found without changing
// anything.
func CheckImport(opt ImportOptions) error {
	im := &Importer{opt: opt, path: filepath.Join(opt.Dir, layout.Database)}
	err := checkLock(im.path + ".lock")
	if err == nil {
		_, err = im.mayBegin()
	}
	if err != nil {
		return fmt.Errorf("import into %s: %w", opt.Dir, err)
	}
	return nil
}

// mayBegin reports whether there is a database. It returns an error if the import must
// not replace it.
func (im *Importer) mayBegin() (there bool, err error) {
	if there, err = im.exists(); err == nil && there && !im.opt.Replace {
		err = fmt.Errorf("%w: %s", ErrExists, im.path)
	}
	return there, err
}

func (im *Importer) begin() error {
	there, err := im.mayBegin()
	if err != nil {
		return err
	}
	if !there && absent(im.path) {
		im.marked = true
		if err := durable.Write(im.path, []byte(begun)); err != nil {
			return err
		}
	}
	part := im.path + partSuffix
	if err := createPart(part); err != nil {
		return errors.Join(err, removeDatabase(part))
	}
	file, err := os.OpenFile(part, os.O_RDWR, 0)
	if err != nil {
		return errors.Join(err, removeDatabase(part))
	}
	// An incomplete file is discarded, so it needs no journal.
	if im.conn, err = openConn(part, "PRAGMA synchronous=OFF", "PRAGMA journal_mode=OFF", "BEGIN"); err != nil {
		return errors.Join(err, file.Close(), removeDatabase(part))
	}
	im.file, im.pacer = file, paced.NewWriter(file)
	return nil
}

// writeError converts an error of SQLite into one of the file system. It drops SQLite's code:
// a caller that is reading another database would take it for damage to that one.
func (im *Importer) writeError(err error) error {
	cause := errors.New(err.Error())
	if lacksSpace(classify(err), filepath.Dir(im.path)) {
		cause = syscall.ENOSPC
	}
	return &fs.PathError{Op: "write", Path: im.path + partSuffix, Err: cause}
}

// exists reports whether there is a database, or remains of one.
func (im *Importer) exists() (bool, error) {
	for _, suffix := range []string{"", "-wal"} {
		info, err := os.Lstat(im.path + suffix)
		if err == nil && info.Mode().IsRegular() && info.Size() == int64(len(begun)) {
			if text, err := os.ReadFile(im.path + suffix); err != nil || string(text) == begun {
				continue
			}
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err == nil, err
		}
	}
	return false, nil
}

// Add adds the next record. id is the id of the batch that begins with this record, or
// nil. Add does not keep r.
func (im *Importer) Add(r *eventlog.Record, id *eventlog.BatchID) error {
	var row eventlog.Row
	row, im.scratch = eventlog.AppendRow(im.scratch[:0], r, id)
	return im.unchanged(im.insert(r, &row))
}

// unchanged adds to an error from before install that the data to replace is still there.
func (im *Importer) unchanged(err error) error {
	if err == nil || !im.opt.Replace {
		return err
	}
	return fmt.Errorf("%w; nothing was changed", err)
}

// insert adds the row of a record.
func (im *Importer) insert(record *eventlog.Record, r *eventlog.Row) error {
	prev := &im.newest
	gap := r.Seq != prev.Seq+1
	if r.Seq <= prev.Seq || record.Position < prev.Position || !gap && record.Position > prev.Position+1 {
		return fmt.Errorf("%w: record %d of position %d follows record %d of position %d",
			eventlog.ErrCorrupt, r.Seq, record.Position, prev.Seq, prev.Position)
	}
	if gap {
		im.floor = r.Seq - 1
	}
	im.newest.Seq, im.newest.Position = r.Seq, record.Position
	im.rows++
	if err := im.conn.exec(insertRecord, r.Seq, record.Revision.Main, r.Batch, r.Header, r.Key, r.Value); err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, im.writeError(err))
	}
	return im.pacer.Wrote(len(r.Header) + len(r.Key) + len(r.Value))
}

// Finish makes the added records the database, if they are complete according to head.
// They are then durable. After an error there is either the old state, or a file that
// Open refuses until another import has replaced it. The Importer cannot be used again.
func (im *Importer) Finish(head eventlog.Head) error {
	if im.newest.Seq != head.Seq || im.newest.Position != head.Position {
		return errors.Join(im.Abort(), fmt.Errorf("%w: the last record is %d of position %d, not %d of position %d",
			eventlog.ErrCorrupt, im.newest.Seq, im.newest.Position, head.Seq, head.Position))
	}
	if err := im.complete(head); err != nil {
		return errors.Join(im.unchanged(err), im.Abort())
	}
	err := im.install()
	if err != nil {
		err = errors.Join(fmt.Errorf("the new database could not be installed, and there may be no database now; run the import again: %w", err), removeDatabase(im.path+partSuffix))
	} else if im.opt.OnInstalled != nil {
		err = im.opt.OnInstalled()
	}
	return errors.Join(err, im.lock.release())
}

// complete makes the new file a complete and durable database.
func (im *Importer) complete(head eventlog.Head) error {
	err := writeKept(im.conn, kept{im.floor, head.Seq - im.rows, head.Revision})
	if err == nil {
		err = im.conn.exec("COMMIT")
	}
	if err == nil && im.opt.ClusterID != 0 {
		err = writeClusterID(im.conn, im.opt.ClusterID)
	}
	if err == nil {
		err = im.conn.exec("PRAGMA journal_mode=WAL")
	}
	if err != nil {
		return im.writeError(err)
	}
	if err := im.file.Sync(); err != nil { // a descriptor that is opened later may not learn of a failed write
		return err
	}
	if err := im.closePart(); err != nil {
		return err
	}
	return durable.Sync(im.path + partSuffix)
}

// install gives the new file the database's name. An old database is removed first, and
// meanwhile a file that is no database has its name. So a crash can neither leave the new
// database with the old WAL, nor leave nothing, which would look like a directory without
// data.
func (im *Importer) install() error {
	dir := filepath.Dir(im.path)
	stale := tiedPaths(dir, layout.Label)
	if !im.opt.Replace { // else the old database still needs them
		stale = append(stale, tiedPaths(dir, layout.Sidecar)...)
	}
	steps := []func() error{
		func() error { return remove(stale...) },
		func() error { return durable.Sync(dir) },
	}
	if im.opt.Replace {
		steps = append(steps,
			func() error { return durable.Write(im.path, []byte(cutOff)) },
			func() error { return remove(tiedPaths(dir, layout.Sidecar)...) },
			im.opt.OnReplace,
			func() error { return durable.Sync(dir) },
		)
	}
	if im.opt.Name != "" { // when the old database is gone, and before the new one can be opened
		steps = append(steps, func() error { return durable.Write(filepath.Join(dir, layout.BackupID), []byte(im.opt.Name+"\n")) })
	}
	steps = append(steps,
		func() error { return os.RemoveAll(filepath.Join(dir, layout.Repair)) }, // copies of the old data
		func() error { return os.Rename(im.path+partSuffix, im.path) },
		func() error { return durable.Sync(dir) },
	)
	for _, step := range steps {
		if im.onStep != nil {
			if err := im.onStep(); err != nil {
				return err
			}
		}
		if step == nil {
			continue
		}
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func tiedPaths(dir string, tie layout.Tie) (paths []string) {
	for _, name := range layout.Tied(tie) {
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths
}

// Abort ends an import and removes what was added.
func (im *Importer) Abort() error {
	return errors.Join(im.closePart(), removeDatabase(im.path+partSuffix), im.leave())
}

func (im *Importer) closePart() error {
	if im.conn == nil {
		return nil
	}
	err := errors.Join(im.conn.close(), im.file.Close())
	im.conn = nil
	return err
}

// leave releases the lock and removes the files and directories that NewImporter has
// made.
func (im *Importer) leave() error {
	var err error
	if im.marked {
		err = remove(im.path, im.path+".tmp")
	}
	if len(im.made) > 0 {
		// Another process that is about to lock this file will notice that it is gone.
		if err := os.Remove(im.path + ".lock"); err != nil {
			return errors.Join(err, im.lock.release())
		}
		for _, dir := range im.made {
			_ = os.Remove(dir) // fails if there is something else in it
		}
	}
	return errors.Join(err, im.lock.release())
}
