package kine

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	_ "modernc.org/sqlite" // the driver that OpenFile uses

	"github.com/keelson-io/keelson/internal/snapshot"
)

// places are the possible paths of the file below a directory: k3s's own directory, a
// server's, and kine's.
var places = []string{"server/db/state.db", "db/state.db", "state.db"}

// header begins every SQLite file.
var header = []byte("SQLite format 3\x00")

// newestFormat is the newest version of the file format, which has a write-ahead log.
const newestFormat = 2

// SQLite locks these bytes of the file: pending, reserved and shared. A process that has
// the database open in WAL mode holds a shared lock.
const (
	firstLockByte = 0x40000000
	lockBytes     = 512
)

// FindFile returns the path of the database: path itself if it is a file, or the database
// in a directory of k3s (such as /var/lib/rancher/k3s) or kine.
func FindFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil || info.Mode().IsRegular() {
		return path, err
	}
	if !info.IsDir() {
		return "", fmt.Errorf("%w: %s is neither a file nor a directory", snapshot.ErrInvalid, path)
	}
	for _, place := range places {
		file := strings.TrimRight(path, "/") + "/" + place // Join would drop a link that precedes ..
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			return file, err
		}
	}
	return "", fmt.Errorf("%w: %s has no database of kine: no %s", snapshot.ErrInvalid, path, places[0])
}

// IsFile reports whether the file at path is an SQLite database.
func IsFile(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a pipe would wait
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // opened only for reading
	start := make([]byte, len(header))
	_, err = io.ReadFull(f, start)
	return err == nil && bytes.Equal(start, header)
}

// CheckUnused returns ErrRunning if another process has an SQLite database at path open.
func CheckUnused(path string) error {
	if _, err := look(path); errors.Is(err, ErrRunning) {
		return err
	}
	return nil
}

// OpenFile opens the SQLite database at path, which nobody may be using. It changes no
// files there. If there is a write-ahead log, as after a k3s that was killed, OpenFile
// copies both files until Close: SQLite can read a log only where it may write.
func OpenFile(ctx context.Context, path string, aside snapshot.Aside) (*Source, error) {
	return openFile(ctx, path, Options{Aside: aside})
}

func openFile(ctx context.Context, path string, opt Options) (src *Source, err error) {
	s := &Source{takenOver: opt.TakenOver}
	defer func() {
		if cause := context.Cause(ctx); err != nil && cause != nil {
			err = cause
		}
		if err != nil {
			src, err = nil, errors.Join(fmt.Errorf("%s: %w", path, err), s.Close())
		}
	}()
	target, err := resolve(path)
	if err != nil {
		return nil, err
	}
	before, err := look(target)
	if err != nil {
		return nil, err
	}
	s.check = func() error {
		if after, err := look(target); err != nil || after != before {
			return errors.Join(fmt.Errorf("%w: the database changed while it was read", ErrRunning), err)
		}
		return nil
	}
	file, mode := target, "mode=ro&immutable=1"
	if before.journals != [2]stamp{} {
		work, err := opt.Aside.Database(target, "state.db")
		if err != nil {
			return nil, err
		}
		s.release = append(s.release, work.Remove)
		file, mode = filepath.Join(work.Dir, "state.db"), "mode=rw"
		if err := s.check(); err != nil {
			return nil, err
		}
	}
	absolute, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	uri := url.URL{Scheme: "file", Path: absolute, RawQuery: mode}
	db, err := sql.Open("sqlite", uri.String())
	if err != nil {
		return nil, err
	}
	if err := s.begin(ctx, db, nil); err != nil {
		return nil, fmt.Errorf("%w: the database is damaged: %w", snapshot.ErrInvalid, err)
	}
	var found string
	if err := s.tx.QueryRowContext(ctx, "PRAGMA quick_check(1)").Scan(&found); err != nil {
		return nil, fmt.Errorf("%w: the database is damaged: %w", snapshot.ErrInvalid, err)
	}
	if found != "ok" {
		return nil, fmt.Errorf("%w: the database is damaged: %s", snapshot.ErrInvalid, strings.Join(strings.Fields(found), " "))
	}
	if err := s.load(ctx); err != nil {
		if before.journals[0] == (stamp{}) && (errors.Is(err, errNeverRun) || s.hasNoTables(ctx)) {
			err = fmt.Errorf("%w: the database is empty, and was probably copied without its write-ahead log, %s: "+
				"stop kine and copy both files; if the original has no such file, kine has never run on it", snapshot.ErrInvalid, filepath.Base(target)+walSuffix)
		}
		return nil, err
	}
	return s, s.check()
}

func (s *Source) hasNoTables(ctx context.Context) bool {
	var n int
	return s.tx.QueryRowContext(ctx, "SELECT COUNT(*) FROM sqlite_master").Scan(&n) == nil && n == 0
}

// resolve returns the absolute path without links: SQLite keeps its journals beside the target.
func resolve(path string) (string, error) {
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return "", err
		}
		path = dir + "/" + path // Abs would drop a link that precedes ..
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target, nil
	}
	return path, nil // opening it reports the error
}

const (
	walSuffix     = "-wal"
	journalSuffix = "-journal"
)

// stamp changes whenever the file changes. It is zero if the file is empty or missing.
type stamp struct{ size, modified int64 }

// files describes the files of a database.
type files struct {
	main     stamp
	journals [2]stamp // of the write-ahead log and the rollback journal
}

// look checks the first bytes of the file and its locks. It refuses a file that is in use
// or not a database.
func look(path string) (files, error) {
	f, err := os.Open(path)
	if err != nil {
		return files{}, err
	}
	defer func() { _ = f.Close() }() // opened only for reading
	start := make([]byte, len(header)+4)
	switch n, err := io.ReadFull(f, start); {
	case n == 0 && errors.Is(err, io.EOF):
		return files{}, fmt.Errorf("%w: the file is empty", snapshot.ErrInvalid)
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return files{}, err
	case bytes.HasPrefix(start, []byte("keelson has taken")): // the notice that replaces the file
		return files{}, errTakenOver
	case !bytes.HasPrefix(start, header):
		return files{}, fmt.Errorf("%w: not an SQLite database, or encrypted", snapshot.ErrInvalid)
	case start[18] > newestFormat || start[19] > newestFormat:
		return files{}, fmt.Errorf("%w: SQLite's file format %d is too new", snapshot.ErrInvalid, max(start[18], start[19]))
	}
	if err := inUse(f); err != nil {
		return files{}, err
	}
	var all files
	for suffix, to := range map[string]*stamp{"": &all.main, walSuffix: &all.journals[0], journalSuffix: &all.journals[1]} {
		info, err := os.Stat(path + suffix)
		switch {
		case err == nil && info.Size() > 0:
			*to = stamp{info.Size(), info.ModTime().UnixNano()}
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return files{}, err
		}
	}
	return all, nil
}

// inUse returns an error if another process has locked the database. It takes no lock
// itself.
func inUse(f *os.File) error {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: firstLockByte, Len: lockBytes}
	err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock)
	if unlocked := err != nil || lock.Type == unix.F_UNLCK; unlocked { // some file systems have no locks
		return nil
	}
	who := "another process"
	if lock.Pid > 0 {
		who = fmt.Sprint("process ", lock.Pid)
	}
	return fmt.Errorf("%w: %s has the database open: stop it first", ErrRunning, who)
}

// begin begins the transaction for all reads. Close also closes db.
func (s *Source) begin(ctx context.Context, db *sql.DB, options *sql.TxOptions) error {
	s.release = append(s.release, db.Close)
	db.SetMaxOpenConns(1)
	if err := db.PingContext(ctx); err != nil {
		return err
	}
	// The transaction lasts longer than this call.
	tx, err := db.BeginTx(context.WithoutCancel(ctx), options)
	if err != nil {
		return err
	}
	s.tx = tx
	s.release = append(s.release, tx.Rollback)
	return nil
}
