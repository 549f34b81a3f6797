// Package copies maintains the copies of the data that restores set aside.
//
// A copy's revisions may be those of a discarded timeline, so they decide nothing. A purge applies to the
// copies that are older than it, and brings its keys to their current state there (filter.go).
// Newer copies stay as they are: the purge may have arrived with another store's backup. They are only
// searched for purged values (search.go).
//
// All other places that keelson has filled are only named: the files of etcd and kine (foreign.go), and the backups (backups.go).
package copies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/savefile"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Served is the state of a key in the served data. It is zero if that has no version of the key.
type Served struct {
	Exists, Deleted bool
	Value           []byte
}

// LookUp returns the current state of a key.
type LookUp func(ctx context.Context, key string) (Served, error)

// Remains is a copy that may still have purged values.
type Remains struct {
	Reason string
	Of     purge.List // the purges of these values; empty if it may be any
	Advice string     // how to remove the values, unless that is to delete the copy
}

// Purge rewrites the copies in dir, and returns those that may still have purged values. before has the purges of the last call.
func Purge(ctx context.Context, dir string, purges, before purge.List, lookUp LookUp) Left {
	left := make(Left)
	if dir == "" {
		return left
	}
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	restore.RemoveUnfinished(dir)
	kept, _ := restore.Kept(dir)
	for _, path := range kept {
		if keys, err := purgeCopy(ctx, path, purges, before, lookUp); err != nil {
			unaffected := func(p purge.Purge) bool { return !slices.ContainsFunc(keys, p.Ranges.Has) }
			left[path] = Remains{Reason: err.Error(), Of: slices.DeleteFunc(slices.Clone(purges), unaffected)}
		}
	}
	left.AddOlder(dir, layout.BeforeRepair+"*", "it has the damaged files from before a repair", purges)
	left.AddOlder(dir, layout.Repair, "an interrupted repair has left it", purges)
	left.AddOlder(dir, layout.BeforeRejoin, "it has this node's database from before it joined again", purges)
	return left
}

// quiet is the logger for copies, whose warnings would seem to be about the served data.
var quiet = logrus.NewEntry(&logrus.Logger{Out: io.Discard})

var errNewer = errors.New("it was set aside after the purge, but its data is older")

// pending returns the purges to apply to a copy with this date and revision.
func pending(purges purge.List, date time.Time, revision int64) (purge.List, error) {
	if newest := purges.LastRequested(); date.After(newest.Time) && revision <= newest.Revision {
		return nil, errNewer
	}
	return slices.DeleteFunc(slices.Clone(purges), func(p purge.Purge) bool { return !p.Time.After(date) }), nil
}

// purgeCopy dates the copy like the last purge when it is done. An error comes with the keys that it is about, if these are known.
func purgeCopy(ctx context.Context, path string, all, before purge.List, lookUp LookUp) (keys []string, _ error) {
	stamp, date, err := dateOf(path)
	if err != nil {
		return nil, err
	}
	purges, err := pending(all, date, restore.KeptRevision(path))
	if err != nil {
		return nil, err
	}
	rewrite, scan := rewriteDirectory, scanDirectory
	if stamp == path {
		rewrite, scan = rewriteSnapshot, scanSnapshot
	}
	var remains error
	wasDone := slices.ContainsFunc(slices.Concat(all, before), func(p purge.Purge) bool { return p.Time.Equal(date) })
	if !wasDone && len(purges) < len(all) {
		rewritten := purges.Ranges()
		err := scan(ctx, path, func(r *eventlog.Record) error {
			found, err := hasPurgedValue(ctx, r, all, lookUp)
			if found && !rewritten.Has(string(r.Key)) {
				keys = append(keys, string(r.Key))
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("it cannot be read: %w", err)
		}
	}
	if len(keys) > 0 {
		remains = fmt.Errorf("it was set aside after the purge, but has a purged version of %s", keys[0])
	}
	if len(purges) == 0 {
		return keys, remains
	}
	f := &filter{purges: purges, lookUp: lookUp}
	if err := rewrite(ctx, path, f); err != nil {
		return nil, err
	}
	if len(f.spared) > 0 {
		count := english.Plural(len(f.spared), "selected object", "")
		remains = fmt.Errorf("it keeps %s that the store lacks, such as %s", count, f.spared[0])
	}
	if remains == nil { // otherwise it keeps its date, so that these purges remain pending
		date = all.LastRequested().Time
	}
	return append(keys, f.spared...), errors.Join(remains, os.Chtimes(stamp, time.Time{}, date))
}

// dateOf returns the file whose modification time dates a copy, and that time. Opening a directory changes
// its time, so it gets a file for this.
func dateOf(path string) (stamp string, date time.Time, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", date, err
	}
	if !info.IsDir() {
		return path, info.ModTime(), nil
	}
	stamp = filepath.Join(path, layout.Purged)
	if stamped, err := os.Stat(stamp); err == nil {
		return stamp, stamped.ModTime(), nil
	}
	if err := durable.Write(stamp, nil); err != nil {
		return "", date, err
	}
	return stamp, info.ModTime(), os.Chtimes(stamp, time.Time{}, info.ModTime())
}

func rewriteSnapshot(ctx context.Context, path string, f *filter) error {
	_, err := savefile.Write(path, true, func(part *os.File) error {
		src, err := etcdfile.Open(ctx, path, etcdfile.OpenOptions{})
		if err != nil {
			return err
		}
		return f.copy(ctx, etcdfile.NewWriter(part, etcdfile.Options{Version: etcdfile.DefaultVersion}), src, filepath.Dir(path))
	})
	return err
}

// rewriteDirectory leaves a single server's data, which keelson restore accepts for a node too.
func rewriteDirectory(ctx context.Context, path string, f *filter) error {
	part := path + ".part-0"
	defer func() { _ = os.RemoveAll(part) }() // otherwise the next purge or restore does
	target, err := datadir.Place(part).Target(&driver.Config{ImportName: lineage.Load(path).Data}, false)
	if err != nil {
		return err
	}
	src, err := openDirectory(ctx, path)
	if err != nil {
		return err
	}
	if err := f.copy(ctx, datalog.NewSink(target, datalog.Options{}), src, path); err != nil {
		return err
	}
	// Closing the source has left all its data in the database.
	for _, name := range layout.OutdatedInCopy() {
		if err := errors.Join(os.RemoveAll(filepath.Join(path, name)), durable.Sync(path)); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Rename(filepath.Join(part, layout.Database), filepath.Join(path, layout.Database)), durable.Sync(path)); err != nil {
		return err
	}
	history := archive.New(archive.InDirectory(path), archive.Options{Logger: quiet})
	return history.Purge(ctx, purge.List{{Ranges: f.purges.Ranges(), Revision: math.MaxInt64}})
}
