package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/durable"
)

// Aside chooses directories for temporary files with data that is too large for memory.
// The zero value uses the system's directories for temporary files.
type Aside struct {
	// Beside is the target directory of the data, if there is one. It may be created
	// later. It is preferred if it has space for the data twice.
	Beside string
}

// File returns a new file with space for this many bytes. The file has no name, so it
// vanishes when it is closed or the process ends: it may contain secrets.
func (a Aside) File(bytes int64) (*os.File, error) {
	dir, err := a.choose(bytes)
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, ".keelson-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// Database copies an SQLite database and its logs to a new directory, under the name
// name. Opening a database writes to it, and the original may be the only copy.
func (a Aside) Database(path, name string) (*durable.Work, error) {
	suffixes := []string{"", "-wal", "-journal", "-batches", "-lazy"} // the last two are keelson's own
	var bytes int64
	for _, suffix := range suffixes {
		if info, err := os.Stat(path + suffix); err == nil {
			bytes += info.Size()
		}
	}
	dir, err := a.choose(bytes)
	if err != nil {
		return nil, err
	}
	_ = durable.ClearWork(dir) // remaining files belong to another user, or do no harm
	work, err := durable.NewWork(dir)
	if err != nil {
		return nil, err
	}
	for _, suffix := range suffixes {
		err := CopyFile(filepath.Join(work.Dir, name+suffix), path+suffix)
		if err != nil && (suffix == "" || !errors.Is(err, fs.ErrNotExist)) {
			return nil, errors.Join(err, work.Remove())
		}
	}
	return work, nil
}

// choose returns the first directory with enough space.
func (a Aside) choose(bytes int64) (string, error) {
	type option struct {
		dir  string
		need int64
	}
	options := []option{{os.Getenv("TMPDIR"), bytes}, {"/var/tmp", bytes}, {"/tmp", bytes}} // the last one is often in memory
	if a.Beside != "" {
		dir := existing(a.Beside)
		options = append([]option{{dir, 2 * bytes}}, append(options, option{dir, bytes})...)
	}
	var found []string
	for _, o := range options {
		if o.dir == "" {
			continue
		}
		err := unix.Access(o.dir, unix.W_OK|unix.X_OK)
		var free int64
		if err == nil {
			free, err = durable.Free(o.dir)
		}
		if err == nil && free >= o.need {
			return o.dir, nil
		}
		said := fmt.Sprintf("%s has %d MiB", o.dir, free>>20)
		if err != nil {
			said = fmt.Sprintf("%s: %v", o.dir, err)
		}
		if !slices.Contains(found, said) {
			found = append(found, said)
		}
	}
	return "", fmt.Errorf("%w for temporary files of %d MiB: %s: free some space, or set TMPDIR to a directory with enough space", durable.ErrRoom, bytes>>20+1, strings.Join(found, ", "))
}

// existing returns dir, or the nearest directory above it that exists.
func existing(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}
