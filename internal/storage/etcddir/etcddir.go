// Package etcddir knows what etcd's data directory looks like, and makes keelson's look
// like one to those who only ask whether there is data.
package etcddir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
)

// Database and Log are where etcd has its database and its write-ahead log, in its data
// directory.
var (
	Database = filepath.Join("member", "snap", "db")
	Log      = filepath.Join("member", "wal")
)

// mark is in the place of etcd's database. An etcd that finds it ends with "invalid
// database", where without it clients would find no data.
const (
	markStart = "This is no database of etcd"
	mark      = markStart + ": the data here is keelson's, and keelson export brings it to an etcd.\n"
)

// Is reports whether the data of an etcd is in dir.
func Is(dir string) bool {
	if marked(dir) {
		return false
	}
	for _, part := range []string{Database, Log} {
		if _, err := os.Stat(filepath.Join(dir, part)); err == nil {
			return true
		}
	}
	return false
}

func marked(dir string) bool {
	f, err := os.Open(filepath.Join(dir, Database))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	start := make([]byte, len(markStart))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == markStart
}

// Mark makes sure that no etcd serves dir, which has the data of keelson, as an empty
// one. Installers that look for etcd's files there take the member for one that has been
// up.
func Mark(dir string) error {
	if marked(dir) {
		return nil
	}
	if Is(dir) {
		return fmt.Errorf("%s has data of an etcd beside keelson's, which keelson ignores and an etcd started there would serve: move that data away"+hints.RestoreInstead, filepath.Join(dir, "member"))
	}
	file := filepath.Join(dir, Database)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	if err := durable.Write(file, []byte(mark)); err != nil {
		return err
	}
	return os.MkdirAll(filepath.Join(dir, Log), 0o700)
}

// PutAside renames what an etcd has in dir, so that none goes on with it by mistake, and
// returns where it is.
func PutAside(dir string) (string, error) {
	from := filepath.Join(dir, "member")
	to := from + ".before-keelson"
	for n := 2; ; n++ {
		if _, err := os.Lstat(to); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return "", err
		}
		to = fmt.Sprintf("%s.before-keelson-%d", from, n)
	}
	if err := os.Rename(from, to); err != nil {
		return "", err
	}
	return to, errors.Join(durable.Sync(dir), Mark(dir))
}
