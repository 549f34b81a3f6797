package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// CheckWALDir returns an error if the Raft log cannot be created in walDir, which may be empty
// or not exist yet. The log is only written after the data has been replaced.
func CheckWALDir(walDir string) error {
	if walDir == "" {
		return nil
	}
	dir := filepath.Join(walDir, layout.WAL)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if dir == filepath.Join(walDir, layout.WAL) { // a new log is made beside it
		dir = walDir
	}
	probe, err := os.MkdirTemp(dir, ".probe-")
	if err != nil {
		return fmt.Errorf("nothing was changed: --wal-dir %s is not writable: %w", walDir, err)
	}
	return os.Remove(probe)
}

// MakeDirectory creates a service's data directory, and gives it to the service's user, as after a
// new disk. It does nothing unless root runs it and that user exists.
func MakeDirectory(dir, userName string) error {
	account, err := user.Lookup(userName)
	if err != nil || dir == "" || os.Geteuid() != 0 {
		return nil //nolint:nilerr // the directory's owner stays
	}
	uid, _ := strconv.Atoi(account.Uid) // they are numbers on Unix
	gid, _ := strconv.Atoi(account.Gid)
	parent := filepath.Dir(dir)
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(os.Chown(dir, uid, gid), durable.Sync(parent))
}

// GiveToOwner gives what root has written to the owner of the data directory, whose server could
// not open it otherwise. walDir may be empty.
func GiveToOwner(to driver.Offline, walDir string) error {
	info, err := os.Stat(to.Directory())
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // a shared database, or the command has created nothing
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	err = chownEntries(to.Directory(), owner, layout.Restored)
	if entries, readErr := os.ReadDir(walDir); readErr == nil {
		err = errors.Join(err, chownEntries(walDir, owner, func(name string) bool { return name == layout.WAL }))
		if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != layout.WAL && e.Name() != "lost+found" }) {
			err = errors.Join(err, os.Chown(walDir, int(owner.Uid), int(owner.Gid)))
		}
	} else if !errors.Is(readErr, fs.ErrNotExist) {
		err = errors.Join(err, readErr)
	}
	if err != nil {
		return fmt.Errorf("the new files belong to root: give them to the owner of %s before you start keelson: %w", to, err)
	}
	return nil
}

// chownEntries changes the owner of the selected entries of dir, recursively. The owner may have put
// links there, so it never leaves dir.
func chownEntries(dir string, owner *syscall.Stat_t, selects func(name string) bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, e fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(path, "/")
		switch {
		case err != nil, path == ".":
			return err
		case selects(top):
			return root.Lchown(path, int(owner.Uid), int(owner.Gid))
		case e.IsDir():
			return fs.SkipDir
		}
		return nil
	})
}
