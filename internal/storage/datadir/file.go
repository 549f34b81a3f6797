package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// OfFile returns the data that a file with a database of SQLite is part of: a data
// directory, where a server locks it, or a copy, which is the file alone. It is nil if
// the database is not keelson's.
func OfFile(path string) driver.Offline {
	if !sqlite.IsDatabase(path) {
		return nil
	}
	if at, err := filepath.EvalSymlinks(path); err == nil { // the lock and the WAL are beside what the link leads to
		path = at
	}
	_, node, _ := raftlog.Identify(filepath.Dir(path)) // without its lock file, a node still has writes in its Raft log
	if _, err := os.Stat(path + ".lock"); (err == nil || node) && filepath.Base(path) == layout.Database {
		return Place(filepath.Dir(path))
	}
	return databaseCopy(path)
}

// databaseCopy is the path of a copy of a database, which can only be read.
type databaseCopy string

// String implements driver.Offline.
func (c databaseCopy) String() string { return string(c) }

// Directory implements driver.Offline.
func (c databaseCopy) Directory() string { return filepath.Dir(string(c)) }

// Source implements driver.Offline.
func (c databaseCopy) Source(ctx context.Context, opt driver.SourceOptions) (snapshot.Source, error) {
	work, err := opt.Aside.Database(string(c), layout.Database)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c, err)
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: work.Dir, Copied: true, Logger: opt.Logger})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", c, err), work.Remove())
	}
	src, err := datalog.NewSource(ctx, log, opt.History, opt.Logger)
	if err != nil {
		return nil, errors.Join(err, work.Remove())
	}
	return &copied{src, work}, nil
}

// History implements driver.Offline.
func (databaseCopy) History() archive.Blobs { return nil }

// Check implements driver.Offline.
func (c databaseCopy) Check(context.Context, check.Progress) (*check.Report, error) {
	return nil, fmt.Errorf("%s is a copy of a database: put it in a separate directory as %s, and specify that directory", c, layout.Database)
}

// Target implements driver.Offline.
func (c databaseCopy) Target(*driver.Config, bool) (datalog.Target, error) {
	return nil, fmt.Errorf("%s is a copy of a database: name a data directory", c)
}

// copied is a source whose database is put aside until Close.
type copied struct {
	snapshot.Source
	work *durable.Work
}

// Close implements snapshot.Source.
func (s *copied) Close() error { return errors.Join(s.Source.Close(), s.work.Remove()) }
