package restore

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// carryHistory sets aside the part of the retained history that the restored data continues. It returns nil
// if there is none. The history never stops a restore, so a failure only sets Result.HistoryLost.
func (j *Job) carryHistory(ctx context.Context, from Source, data archive.Data) (carried *archive.Carried) {
	blobs := j.To.History()
	if blobs == nil || !j.Replace || from.IsBlank() {
		return nil
	}
	aside := snapshot.Aside{Beside: j.To.Directory()}
	r := archive.Restore{Data: data, Taken: from.Time, Raised: j.Result.Revision, TempFile: aside.File}
	if _, err := os.Stat(filepath.Join(from.Address, layout.Database)); err == nil { // a copy has the versions that its restore has discarded
		r.Recent = func(compacted int64) archive.Data {
			if data.State().Compacted > compacted {
				return nil
			}
			return data
		}
		if carried, _ = archive.Carry(ctx, archive.InDirectory(from.Address), r); carried != nil {
			return carried
		}
	}
	var recent snapshot.Source
	r.Recent = func(compacted int64) archive.Data {
		if recent == nil {
			recent = j.recentVersions(ctx, from, compacted, aside)
		}
		return recent
	}
	carried, j.Result.HistoryLost = archive.Carry(ctx, blobs, r)
	if recent != nil {
		_ = recent.Close() // only read
	}
	return carried
}

// openReplaced opens the data that the job replaces. The command has already reported its problems.
func (j *Job) openReplaced(ctx context.Context) (snapshot.Source, error) {
	return j.To.Source(ctx, driver.SourceOptions{Aside: snapshot.Aside{Beside: j.To.Directory()}, Logger: logrus.NewEntry(&logrus.Logger{Out: io.Discard})})
}

// recentVersions returns the versions from a compact revision on, or nil. Replaced data is often
// damaged, and then the continuous backup may have them.
func (j *Job) recentVersions(ctx context.Context, from Source, compacted int64, aside snapshot.Aside) snapshot.Source {
	usable := func(src snapshot.Source) bool {
		if src.State().Compacted <= compacted && src.Records(ctx, func(*eventlog.Record) error { return nil }) == nil {
			return true
		}
		_ = src.Close() // only read
		return false
	}
	if old, err := j.openReplaced(ctx); err == nil && usable(old) {
		return old
	}
	state, isLog := from.Source.(*continuous.Source)
	if !isLog || j.Backup == nil {
		return nil
	}
	log, err := j.Backup.Read(ctx, continuous.Query{
		Timeline: state.Timeline, Revision: state.State().Revision, History: true, Since: continuous.Moment{Revision: compacted}, Aside: aside,
	})
	if err != nil || !usable(log) {
		return nil
	}
	return log
}

// dated gives the versions of a snapshot the times that the history has for them.
type dated struct {
	snapshot.Source
	history *archive.Carried
}

func (d dated) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	return d.Source.Records(ctx, func(r *eventlog.Record) error {
		record := *r
		record.Time = d.history.TimeOf(r.Revision)
		return fn(&record)
	})
}
