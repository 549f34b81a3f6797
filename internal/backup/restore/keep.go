package restore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/listing"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Kept returns the copies that earlier restores have kept in dir, and the highest revision among them.
func Kept(dir string) (paths []string, highest int64) {
	paths, _ = durable.Match(dir, layout.BeforeRestore+"*") // the next copy reports an unusable directory
	paths = slices.DeleteFunc(paths, func(path string) bool { return strings.Contains(filepath.Base(path), ".part-") })
	for _, path := range paths {
		highest = max(highest, KeptRevision(path))
	}
	return paths, highest
}

// KeptRevision returns the revision in the name of a copy.
func KeptRevision(path string) (revision int64) {
	_, _ = fmt.Sscanf(filepath.Base(path), layout.BeforeRestore+"%d", &revision) // 0 if it was renamed
	return revision
}

// KeptName returns an unused path in dir for a copy of the data at a revision.
func KeptName(dir string, revision int64, suffix string) string {
	path := filepath.Join(dir, fmt.Sprint(layout.BeforeRestore, revision, suffix))
	for n := 2; ; n++ {
		if _, err := os.Lstat(path); err != nil {
			return path
		}
		path = filepath.Join(dir, fmt.Sprint(layout.BeforeRestore, revision, "-", n, suffix))
	}
}

// RemoveUnfinished removes the partial copies of killed restores.
func RemoveUnfinished(dir string) {
	parts, _ := durable.Match(dir, layout.BeforeRestore+"*.part-*") // the next copy reports an unusable directory
	for _, part := range parts {
		_ = os.RemoveAll(part)
	}
}

// KeptBytes estimates the size of KeepFiles' copy of dir.
func KeptBytes(dir string) (total int64) {
	for _, name := range layout.Copied() {
		_ = filepath.Walk(filepath.Join(dir, name), func(_ string, info fs.FileInfo, err error) error { // the copy reports errors
			if err == nil {
				total += info.Size()
			}
			return err
		})
	}
	return total
}

// KeepFiles copies a stopped server's data, which may be damaged, to the directory path inside its
// data directory. The copy appears complete or not at all.
func KeepFiles(path string) error {
	dir, part := filepath.Dir(path), filepath.Base(path)+".part-0"
	root, err := os.OpenRoot(dir) // its owner may have put links there
	if err != nil {
		return err
	}
	defer root.Close()
	err = root.Mkdir(part, 0o700)
	for _, name := range layout.Copied() {
		if err == nil && !layout.Lacks(dir, name) {
			err = copyTree(root, name, root, filepath.Join(part, name))
		}
	}
	if err = errors.Join(err, durable.Sync(filepath.Join(dir, part))); err != nil {
		return errors.Join(err, root.RemoveAll(part))
	}
	return errors.Join(root.Rename(part, filepath.Base(path)), durable.Sync(dir))
}

func copyTree(from *os.Root, name string, to *os.Root, target string) error {
	if name == filepath.Join(layout.Raft, layout.WAL) { // it may be a link to another disk
		wal, err := os.OpenRoot(filepath.Join(from.Name(), name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		defer wal.Close()
		if segments, err := listing.Glob(wal.FS(), "*.wal"); len(segments) == 0 {
			return err
		}
		from, name = wal, "."
	}
	src, err := from.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // only read
	if entries, notDir := src.Readdirnames(0); notDir == nil {
		err = to.Mkdir(target, 0o700)
		for _, entry := range entries {
			if err == nil && filepath.Ext(entry) != ".tmp" {
				err = copyTree(from, filepath.Join(name, entry), to, filepath.Join(target, entry))
			}
		}
		return errors.Join(err, durable.Sync(filepath.Join(to.Name(), target)))
	}
	dst, err := to.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(paced.NewWriter(dst), src)
	return errors.Join(err, dst.Sync(), dst.Close())
}

// Empty removes the data of a stopped node, so that it joins a cluster like a new one, whatever that has recorded. The database
// goes first, so a server refuses whatever an interruption leaves.
func Empty(dir string) error {
	for _, name := range layout.RemovedByRejoin() {
		if name == layout.Raft {
			if err := raftlog.Forget(dir); err != nil {
				return err
			}
		}
		if err := errors.Join(os.RemoveAll(filepath.Join(dir, name)), durable.Sync(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return memberfile.Invite(dir, 0)
}

// IsEmpty reports whether Empty would change nothing.
func IsEmpty(dir string) bool {
	has := func(name string) bool { return !layout.Lacks(dir, name) }
	return !slices.ContainsFunc(layout.RemovedByRejoin(), has) && memberfile.Load(dir).Former == 0
}
