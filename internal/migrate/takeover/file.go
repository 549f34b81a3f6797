package takeover

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// keelson's files are beside kine's file, and have its name with these suffixes. The import is
// pending while the data directory has no data, so an export moves the directory away.
const (
	dirSuffix  = ".keelson"
	keptSuffix = ".before-keelson" // kine's fenced file
	lostSuffix = ".before-export"  // kine's file that a forced export has replaced
	lockSuffix = ".keelson.lock"
	newSuffix  = ".keelson.new" // the file that is about to replace it
	oldSuffix  = ".old"         // after dirSuffix: the data directory after the last export
)

// notice replaces kine's file after the import. It is not a database, so k0s backup and
// vcluster's restore, which open the file themselves, fail instead of using stale data.
const notice = "keelson has taken over from kine. The data is in the directory with this file's name and the suffix .keelson.\n" +
	"Do not delete or replace this file. To return to kine, stop keelson and run: keelson export --to=kine:THIS-FILE\n"

// file is an Endpoint in an SQLite file.
type file struct {
	path string
	mode string   // the parameter of a file: URI
	lock *os.File // held from Take or HandBack until Close

	foreignLocks string // a parameter with which a running kine can be neither detected nor fenced
}

func (f *file) dir() string { return f.path + dirSuffix }

// openTable opens no file before the first statement. It keeps no connection open: a lock of
// this process would be lost whenever package kine closes the file.
func openTable(path string) (*table, error) {
	uri := url.URL{Scheme: "file", Path: path, RawQuery: "_pragma=busy_timeout(5000)&_pragma=synchronous(extra)"}
	db, err := sql.Open("sqlite", uri.String())
	if err != nil {
		return nil, err
	}
	db.SetMaxIdleConns(0)
	return &table{db, &sqliteDialect}, nil
}

// source opens the data in a directory of keelson.
func (f *file) source(ctx context.Context, log *logrus.Entry, dir string) (snapshot.Source, error) {
	return registry.Directory(dir).Source(ctx, driver.SourceOptions{Aside: snapshot.Aside{Beside: f.dir()}, Logger: log})
}

func (f *file) look(ctx context.Context, log *logrus.Entry, t *table) (s fileStatus, err error) {
	target, err := registry.Directory(f.dir()).Target(&driver.Config{Logger: log}, false)
	if err == nil {
		err = target.Check(ctx)
	}
	if s.hasData = errors.Is(err, datalog.ErrExists); s.hasData || err == nil {
		s.table, err = f.state(ctx, t)
	}
	s.exported = exists(f.dir() + oldSuffix)
	return s, err
}

// state is t.state for a file that may be no database.
func (f *file) state(ctx context.Context, t *table) (state tableState, err error) {
	switch start, err := readStart(f.path); {
	case errors.Is(err, fs.ErrNotExist), err == nil && start == "":
		return missing, nil
	case err != nil:
		return 0, err
	case start == notice:
		return replaced, nil
	case !kine.IsFile(f.path):
		return 0, refusef("%s is not an SQLite database", f.path)
	}
	if state, err = t.state(ctx); err != nil {
		return 0, fmt.Errorf("%s: %w", f.path, err)
	}
	if state == missing {
		var tables int
		if err = t.db.QueryRowContext(ctx, "SELECT COUNT(*) FROM sqlite_master").Scan(&tables); err == nil && tables > 0 {
			err = refusef("%s is not a database of kine", f.path)
		}
	}
	return state, err
}

func readStart(path string) (string, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return "", refusef("%s is not a file", path)
	}
	in, err := os.Open(path)
	if err != nil {
		return "", err
	}
	start, err := io.ReadAll(io.LimitReader(in, int64(len(notice))))
	return string(start), errors.Join(err, in.Close())
}

func (f *file) acquire() error {
	if f.lock != nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	lock, err := os.OpenFile(f.path+lockSuffix, os.O_RDONLY|os.O_CREATE, 0o644) // root may create it for another user
	if err != nil {
		return err
	}
	if err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = fmt.Errorf("another keelson uses %s: stop it first", f.path)
	}
	if err != nil {
		return errors.Join(err, lock.Close())
	}
	f.lock = lock
	return nil
}

// mounted reports whether the file is mounted on its own: a link cannot cross mounts.
func (f *file) mounted() bool {
	probe := f.path + ".keelson.probe"
	_ = os.Remove(probe) // a crash may have left it
	err := os.Link(f.path, probe)
	_ = os.Remove(probe)
	return errors.Is(err, unix.EXDEV)
}

// checkMode fails if the mode forbids what a takeover would do. Like kine, keelson waits for a
// file that it may not create: its volume may be mounted late.
func (f *file) checkMode() error {
	switch {
	case f.mode == "ro":
		return refusef("mode=ro forbids writing %s, and a takeover replaces that file: use mode=rw", f.path)
	case f.mode == "rw" && !exists(f.path) && !exists(f.dir()):
		return fmt.Errorf("%s is missing, and mode=rw forbids creating it: to start empty, use mode=rwc", f.path)
	}
	return nil
}

// Take implements Endpoint.
func (f *file) Take(ctx context.Context, log *logrus.Entry, restore Restore) (url, dir string, err error) {
	if err := f.checkMode(); err != nil {
		return "", "", err
	}
	if err := f.acquire(); err != nil {
		return "", "", err
	}
	t, err := openTable(f.path)
	if err != nil {
		return "", "", err
	}
	defer func() { err = errors.Join(err, t.db.Close()) }()
	s, err := f.look(ctx, log, t)
	if err = cmp.Or(err, f.refusal(s)); err != nil {
		return "", "", err
	}
	switch {
	case s.table != replaced && f.mounted():
		err = refusef("%s is a mount point, so keelson cannot replace it and keep its data beside it: mount its directory instead", f.path)
	case s.table == open && f.foreignLocks != "":
		err = f.undetectable()
	case !s.hasData:
		err = f.importTable(ctx, log, restore, t)
	case s.table == fenced: // an interrupted takeover looks the same as a restored copy of the kept file
		log.Warnf("ignoring %[1]s, which was imported already. To use it instead and lose all later writes, stop keelson, "+
			"move %[2]s away, and rename %[1]s%[3]s to %[1]s", f.path, f.dir(), keptSuffix)
	}
	if err == nil && s.table != replaced {
		_ = f.giveDirToOwner() // root may lack the capability, and can use the directory anyway
		err = f.putAside(ctx, t)
	}
	return "sqlite", f.dir(), err
}

func (f *file) importTable(ctx context.Context, log *logrus.Entry, restore Restore, t *table) (err error) {
	var previous mvcc.State
	if old := f.dir() + oldSuffix; exists(old) {
		if previous, err = stateOf(f.source(ctx, log, old)); err != nil {
			return refusef("cannot read the users and roles in %s: %s. To start without them, move that directory away", old, err)
		}
	}
	if err := t.create(ctx); err != nil {
		return err
	}
	if restored, err := t.restore(ctx, restore, registry.Directory(f.dir())); restored || err != nil {
		return err
	}
	target, err := registry.Directory(f.dir()).Target(&driver.Config{Logger: log}, false)
	if err != nil {
		return err
	}
	im, err := target.Begin(ctx)
	if err != nil {
		return err
	}
	return importer{t, "sqlite://" + f.path, kine.Options{Aside: snapshot.Aside{Beside: f.dir()}}, log}.run(ctx, im, previous)
}

// settle moves the write-ahead log into the file, and removes it. It fails while another
// process has the database open in WAL mode.
func (f *file) settle(ctx context.Context, t *table) error {
	var mode string
	if err := t.db.QueryRowContext(ctx, "PRAGMA journal_mode=DELETE").Scan(&mode); err != nil || mode != "delete" {
		return errors.Join(fmt.Errorf("%w: another process has %s open: stop it first", kine.ErrRunning, f.path), err)
	}
	return nil
}

// putAside replaces the imported file with the notice. The name never disappears, or a kine
// could create a new database under it.
func (f *file) putAside(ctx context.Context, t *table) error {
	if err := f.settle(ctx, t); step(err) != nil {
		return err
	}
	kept := f.path + keptSuffix
	if err := os.RemoveAll(kept); err != nil {
		return err
	}
	if err := f.keep(kept); err != nil {
		return err
	}
	part := f.path + newSuffix
	if err := durable.Write(part, []byte(notice)); err != nil {
		return err
	}
	_ = f.giveToOwner(part) // only an export needs the owner, and root may lack the capability
	return f.rename(part, f.path)
}

// keep gives the settled file a second name.
func (f *file) keep(kept string) error {
	if os.Link(f.path, kept) != nil { // the file system has no hard links
		if err := errors.Join(snapshot.CopyFile(kept, f.path), durable.Sync(kept)); err != nil {
			return err
		}
	}
	return step(durable.Sync(filepath.Dir(kept)))
}

// freeName returns path, with a number if that name is taken.
func freeName(path string) string {
	name := path
	for n := 2; exists(name); n++ {
		name = fmt.Sprint(path, n)
	}
	return name
}

// Confirm implements Endpoint. The lock keeps exports out.
func (*file) Confirm(context.Context) error { return nil }

// HandBack implements Endpoint.
func (f *file) HandBack(ctx context.Context, log *logrus.Entry, opt Export) (said string, err error) {
	if _, err := os.Stat(filepath.Dir(f.path)); opt.Source == nil && err != nil {
		return "", err
	}
	if !opt.DryRun || exists(f.path+lockSuffix) { // a dry run creates no lock file
		if err := f.acquire(); err != nil {
			return "", err
		}
	}
	t, err := openTable(f.path)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, t.db.Close()) }()
	s, err := f.look(ctx, log, t)
	if err != nil {
		return "", err
	}
	switch do, said, err := planHandBack(s.situation(), opt); do {
	case report:
		return said, err
	case refuse:
		return "", f.refusal(s)
	case unfence:
		return said, t.unfence(ctx)
	default:
		return f.export(ctx, log, t, s, opt)
	}
}

// export replaces kine's file, and moves keelson's data away.
func (f *file) export(ctx context.Context, log *logrus.Entry, t *table, s fileStatus, opt Export) (said string, err error) {
	switch {
	case s.table == open && f.foreignLocks != "":
		err = f.undetectable()
	case opt.DryRun:
		err = kine.CheckUnused(f.path)
	case s.table == open || s.table == fenced:
		err = f.settle(ctx, t)
	}
	if err != nil {
		return "", err
	}
	if said, err = f.replace(ctx, log, t, s, opt); err != nil || opt.DryRun {
		return said, err
	}
	if s.hasData {
		old := f.dir() + oldSuffix // the next takeover finds the users under this name
		if exists(old) {
			if err := f.rename(old, freeName(old)); err != nil {
				return "", err
			}
		}
		if err := f.rename(f.dir(), old); err != nil {
			return "", err
		}
		said += "; keelson's data is now in " + old
	}
	return said, t.unfence(ctx)
}

// replacedRevision returns the highest revision of kine's table and, with withOwn, of keelson's
// data. It only warns of errors, because damage may be the reason for the export.
func (f *file) replacedRevision(ctx context.Context, log *logrus.Entry, t *table, state tableState, withOwn bool) (revision int64) {
	var err error
	if state == open || state == fenced {
		err = t.db.QueryRowContext(ctx, selectRevision).Scan(&revision)
	}
	if withOwn {
		own, ownErr := f.source(ctx, log, f.dir())
		if err = errors.Join(err, ownErr); ownErr == nil {
			revision = max(revision, own.State().Revision)
			_ = own.Close() // it was only read
		}
	}
	if err != nil {
		log.Warnf("cannot read the revision of the replaced data, so its watchers may miss changes: restart every kube-apiserver: %v", err)
	}
	return revision
}

// replace replaces the file of old with a new, fenced one, except in a dry run.
func (f *file) replace(ctx context.Context, log *logrus.Entry, old *table, s fileStatus, opt Export) (said string, err error) {
	src := opt.Source
	if src == nil {
		if src, err = f.source(ctx, log, f.dir()); err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, src.Close()) }()
	}
	if opt.DryRun {
		return (&table{sql: &sqliteDialect}).dryRun(ctx, src, opt)
	}
	revision := f.replacedRevision(ctx, log, old, s.table, s.hasData && opt.Source != nil)
	part := f.path + newSuffix
	if err := errors.Join(os.RemoveAll(part), os.RemoveAll(part+"-journal")); err != nil {
		return "", err
	}
	if err := os.WriteFile(part, nil, 0o600); err != nil {
		return "", err
	}
	t, err := openTable(part)
	if err != nil {
		return "", err
	}
	if err = t.create(ctx); err == nil {
		said, err = t.fill(ctx, src, revision, opt)
	}
	if err = errors.Join(err, t.db.Close(), f.giveToOwner(part)); err != nil {
		return "", errors.Join(err, os.Remove(part))
	}
	if s.table == open { // it may have writes that the source lacks
		kept := freeName(f.path + lostSuffix)
		if err := f.keep(kept); err != nil {
			return "", errors.Join(err, os.Remove(part))
		}
		said += "; kine's previous file is now " + kept
	}
	for _, suffix := range []string{"-wal", "-shm", "-journal"} { // SQLite would apply leftovers to the new file
		if err := os.RemoveAll(f.path + suffix); err != nil {
			return "", err
		}
	}
	return said, f.rename(part, f.path)
}

// giveToOwner gives a file that root has created to the user who runs kine.
func (f *file) giveToOwner(path string) error {
	for _, model := range []string{f.path, f.dir(), filepath.Dir(f.path)} {
		if info, err := os.Stat(model); err == nil && os.Getuid() == 0 {
			owner := info.Sys().(*syscall.Stat_t)
			return os.Chown(path, int(owner.Uid), int(owner.Gid))
		}
	}
	return nil
}

// giveDirToOwner lets the owner of kine's file run keelson after a takeover by root.
func (f *file) giveDirToOwner() error {
	info, err := os.Stat(f.path)
	if err != nil || os.Getuid() != 0 {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	root, err := os.OpenRoot(filepath.Dir(f.path)) // no link of that user may lead elsewhere
	if err != nil {
		return err
	}
	err = fs.WalkDir(root.FS(), filepath.Base(f.dir()), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(path, int(owner.Uid), int(owner.Gid))
	})
	return errors.Join(err, root.Close())
}

func (f *file) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return step(durable.Sync(filepath.Dir(f.path)))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Close implements Endpoint.
func (f *file) Close() error {
	if f.lock == nil {
		return nil
	}
	lock := f.lock
	f.lock = nil
	return errors.Join(unix.Flock(int(lock.Fd()), unix.LOCK_UN), lock.Close()) // a starting child shares the descriptor
}

// MovedTo returns keelson's data directory if path is the notice that has replaced kine's file.
func MovedTo(path string) (dir string, ok bool) {
	start, _ := readStart(path) // a file that cannot be read is not known to be the notice
	return followLinks(path) + dirSuffix, start == notice
}

// Owns reports whether dir is keelson's data directory at e.
func Owns(e Endpoint, dir string) bool {
	f, ok := e.(*file)
	if !ok {
		return false
	}
	own, ownErr := os.Stat(f.dir())
	other, otherErr := os.Stat(dir)
	return ownErr == nil && otherErr == nil && os.SameFile(own, other)
}
