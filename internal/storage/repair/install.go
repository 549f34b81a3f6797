package repair

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

const (
	workName     = layout.Repair
	originalName = layout.BeforeRepair // and the time
	partial      = ".partial"          // after originalName, while the directory may still be discarded
	reportName   = "report.txt"
)

// files belong together; the database is first.
var files = layout.DatabaseFiles()

var errInstall = errors.New("the repaired database could not be installed")

// owner is the owner and the mode of the database. Files that root makes get them. If the
// database is root's, the owner is that of its directory.
type owner struct {
	uid, gid int
	mode     fs.FileMode
}

func ownerOf(path string) (owner, error) {
	info, err := os.Stat(path)
	if err != nil {
		return owner{}, err
	}
	s := info.Sys().(*syscall.Stat_t)
	if dir, err := os.Stat(filepath.Dir(path)); err == nil && s.Uid == 0 { // root has copied it there
		if d := dir.Sys().(*syscall.Stat_t); d.Uid != 0 {
			s = d
		}
	}
	return owner{int(s.Uid), int(s.Gid), info.Mode().Perm()}, nil
}

func (o owner) give(path string) error {
	err := os.Lchown(path, o.uid, o.gid)
	if o.uid == os.Geteuid() {
		return nil // it need not be a member of the group
	}
	return err
}

// write creates a durable file with the database's owner and mode.
func (o owner) write(path, text string) error {
	if err := durable.Write(path, []byte(text)); err != nil {
		return err
	}
	return o.adopt(path)
}

// adopt gives a file the database's owner and mode, and makes it durable.
func (o owner) adopt(path string) error {
	if err := os.Chmod(path, o.mode); err != nil {
		return err
	}
	return errors.Join(o.give(path), durable.Sync(path))
}

// mkdir creates a directory that the owner can remove if this process is killed.
func (o owner) mkdir(path string) error {
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	return o.give(path)
}

// lock takes the lock that a server takes.
func (r *repair) lock() (unlock func() error, err error) {
	if r.owner, err = ownerOf(r.from); err != nil {
		return nil, err
	}
	path := r.from + ".lock"
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = sqlite.ErrLocked
	}
	if err == nil {
		err = r.owner.give(path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	_ = f.Truncate(0) // the text is only for people, and the disk may be full
	_, _ = fmt.Fprintf(f, "keelson repair, pid %d\n", os.Getpid())
	return func() error { return errors.Join(f.Truncate(0), unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close()) }, nil
}

// interrupted returns the name of the directory with the original files, if a repair has left
// its marker at path.
func interrupted(path string) (string, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(path + "-wal"); err == nil {
			return "", fmt.Errorf("%w: %s is missing", eventlog.ErrCorrupt, path)
		}
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 200))
	if name, ok := strings.CutPrefix(string(text), sqlitefile.Repairing); ok {
		name, _, _ = strings.Cut(name, "\n")
		return filepath.Base(name), err
	}
	return "", err
}

func earlierRepairs(dir string) ([]string, error) {
	all, err := durable.Match(dir, originalName+"*")
	return slices.DeleteFunc(all, func(path string) bool { return strings.HasSuffix(path, partial) }), err
}

// prepare finds the original files, removes what an interrupted run has left, and makes the
// work directory. The caller has the lock.
func (r *repair) prepare() error {
	name, err := interrupted(r.from)
	if err != nil {
		return err
	}
	if name != "" {
		original := filepath.Join(r.Dir, name)
		if err := os.Rename(original+partial, original); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		r.from = filepath.Join(original, layout.Database)
		if err := r.resumeBump(original); err != nil {
			return err
		}
	}
	stale, err := durable.Match(r.Dir, originalName+"*"+partial)
	for _, dir := range append(stale, r.work) {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		return err
	}
	var size int64
	for _, name := range files {
		if info, err := os.Stat(filepath.Join(filepath.Dir(r.from), name)); err == nil {
			size += info.Size()
		}
	}
	if err := durable.CheckRoom(r.Dir, 2*size, 0); err != nil {
		return err
	}
	for _, dir := range []string{r.work, filepath.Join(r.work, "copy"), filepath.Join(r.work, "new")} {
		if err := r.owner.mkdir(dir); err != nil {
			return err
		}
	}
	return nil
}

// resumeBump repeats the --bump-revision of the interrupted run, which the advice to run it
// again does not mention.
func (r *repair) resumeBump(original string) error {
	marker, err := os.ReadFile(filepath.Join(r.Dir, layout.Database))
	if err != nil {
		return err
	}
	var bump int64
	if _, rest, ok := strings.Cut(string(marker), "\n"); ok {
		_, _ = fmt.Sscanf(rest, bumpLine, &bump) // it stays 0 without one
	}
	r.Bump, r.report.Original = max(r.Bump, bump), original
	return nil
}

const bumpLine = "--bump-revision=%d\n"

// link makes a directory with the original files, as hard links where the file system has them.
func (r *repair) link(dir string) error {
	if err := r.owner.mkdir(dir); err != nil {
		return err
	}
	for _, name := range files {
		from, to := filepath.Join(filepath.Dir(r.from), name), filepath.Join(dir, name)
		err := os.Link(from, to)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			if err = snapshot.CopyFile(to, from); err == nil {
				err = r.owner.adopt(to)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return durable.Sync(dir)
}

// install puts built in the database's place. The old database must never be there without its
// WAL and journal, nor the new one with them. So a marker takes its place while they are
// removed. A server refuses the marker, and the next repair begins again from the originals.
func (r *repair) install(built string) error {
	path, marker := filepath.Join(r.Dir, layout.Database), filepath.Join(r.work, "marker")
	sync := func() error { return durable.Sync(r.Dir) }
	steps := []func() error{func() error { return r.owner.adopt(built) }}
	if r.report.Original == "" {
		original := r.newOriginal()
		r.report.Original = original
		steps = append(steps,
			func() error { return r.link(original + partial) },
			func() error {
				return r.owner.write(marker, sqlitefile.Repairing+filepath.Base(original)+"\n"+fmt.Sprintf(bumpLine, r.Bump))
			},
			sync,
			func() error { return os.Rename(marker, path) },
			sync,
			func() error { return os.Rename(original+partial, original) },
		)
	}
	steps = append(steps, func() error {
		return r.owner.write(filepath.Join(r.report.Original, reportName), r.report.text(math.MaxInt))
	})
	for _, name := range files[1:] {
		steps = append(steps, func() error { return os.RemoveAll(filepath.Join(r.Dir, name)) })
	}
	for _, step := range append(steps, sync, func() error { return os.Rename(built, path) }, sync) {
		if r.onStep != nil {
			r.onStep()
		}
		if err := step(); err != nil {
			return fmt.Errorf("%w: %w", errInstall, err)
		}
	}
	return nil
}

// newOriginal returns an unused path for the original files.
func (r *repair) newOriginal() string {
	for at := time.Now().UTC(); ; at = at.Add(time.Second) {
		if path := filepath.Join(r.Dir, originalName+at.Format("20060102T150405Z")); !slices.Contains(r.report.Earlier, path) {
			return path
		}
	}
}
