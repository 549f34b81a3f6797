// Package savefile writes a snapshot under a name that the operator has chosen. The file appears
// complete or not at all, and never replaces a file that a server needs.
package savefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Write lets fill write a temporary file, and renames it to file when it is durable. It
// returns the file's size.
func Write(file string, replace bool, fill func(part *os.File) error) (int64, error) {
	if err := Check(file, replace); err != nil {
		return 0, err
	}
	part, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".part-*")
	if err != nil {
		return 0, err
	}
	if err = fill(part); err == nil {
		err = part.Sync()
	}
	info, statErr := part.Stat()
	if err = errors.Join(err, statErr, part.Close()); err == nil {
		err = Check(file, replace)
	}
	if err == nil {
		err = os.Rename(part.Name(), file)
	}
	if err != nil {
		return 0, errors.Join(err, os.Remove(part.Name()))
	}
	return info.Size(), durable.Sync(filepath.Dir(file))
}

// Check returns an error if file must not be replaced, or cannot be created.
func Check(file string, replace bool) error {
	if file == "-" {
		return errors.New("a snapshot cannot go to stdout: it must be synced and verified in a file; for a file with the name - write ./-")
	}
	if isDatabaseFile(file) {
		return fmt.Errorf("%s is a file of a SQLite database, such as that of a data directory, so a snapshot never replaces it: choose another name", file)
	}
	if isServerFile(file) {
		return fmt.Errorf("%s is among a server's own files, such as its Raft log or history, so no snapshot is written there: choose another location", file)
	}
	info, err := os.Lstat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !os.IsPathSeparator(file[len(file)-1]):
		if _, err := os.Stat(filepath.Dir(file)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist: create it first", filepath.Dir(file))
		}
		return nil
	case errors.Is(err, fs.ErrNotExist), err == nil && info.IsDir():
		return fmt.Errorf("%s is a directory: name a file in it", file)
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file, so it is not replaced: choose another name", file)
	case !replace:
		return fmt.Errorf("%s already exists: choose another name, or replace it with --force", file)
	}
	return nil
}

// isDatabaseFile reports whether file is a SQLite database, or has the name of a file that
// belongs to one. The name alone proves nothing: backups are called keelson.db, too.
func isDatabaseFile(file string) bool {
	for _, suffix := range []string{"", "-wal", "-shm", "-journal", "-batches", "-lazy", ".lock"} {
		if database, ok := strings.CutSuffix(file, suffix); ok {
			_, err := os.Lstat(database + "-wal") // the database's header may be damaged
			if err == nil || kine.IsFile(database) {
				return true
			}
		}
	}
	return false
}

// isServerFile reports whether file is, or would be, among the files that keelson or etcd keeps
// beside a database: a Raft log, the history, or the originals of a repair.
func isServerFile(file string) bool {
	dir, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return false // the directory is missing
	}
	has := func(dir, name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	}
	for name := filepath.Base(file); ; dir, name = filepath.Dir(dir), filepath.Base(dir) {
		own := layout.Protected(name) || name == "member"
		switch {
		case own && (has(dir, layout.Lock) || isDatabaseFile(filepath.Join(dir, layout.Database))),
			name == layout.WAL && has(dir, filepath.Join(layout.WAL, layout.Pairing)), // --wal-dir
			name == "member" && has(dir, "member/wal"):
			return true
		case dir == filepath.Dir(dir): // only the name tells the files in etcd's --wal-dir
			return strings.HasSuffix(file, ".wal") && has(filepath.Dir(file), filepath.Base(file))
		}
	}
}
