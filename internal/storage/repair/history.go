package repair

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// carryHistory returns the retained history without the lost writes, if a compaction has put any there.
// Otherwise it returns nil, and the next server continues the history or reports why it cannot.
func (r *repair) carryHistory(ctx context.Context, built string) *archive.Carried {
	if r.report.Raised == 0 {
		return nil
	}
	aside, silent := snapshot.Aside{Beside: r.work}, logrus.New()
	silent.SetOutput(io.Discard)
	src, err := datadir.Place(built).Source(ctx, driver.SourceOptions{Aside: aside, Logger: logrus.NewEntry(silent)})
	if err != nil {
		return nil
	}
	defer src.Close()
	history, _ := archive.Carry(ctx, archive.InDirectory(r.Dir), archive.Restore{
		Data: beforeRaise{src, r.report.Kept}, Raised: r.report.Raised, TempFile: aside.File,
		Recent: func(int64) archive.Data { return nil },
	})
	return history
}

// beforeRaise is the repaired data at the last revision that it has kept.
type beforeRaise struct {
	snapshot.Source
	revision int64
}

func (b beforeRaise) State() mvcc.State {
	return mvcc.State{Revision: b.revision, Compacted: b.revision}
}

// replaceHistory keeps the old history with the original files, since it may have the only copy of lost writes.
func (r *repair) replaceHistory(ctx context.Context, history *archive.Carried) error {
	dir := filepath.Join(r.Dir, layout.History)
	if err := os.Rename(dir, filepath.Join(r.report.Original, layout.History)); err != nil {
		return err
	}
	if err := r.owner.mkdir(dir); err != nil {
		return err
	}
	installErr := history.Install(ctx, archive.InDirectory(r.Dir))
	paths, err := durable.Match(dir, "*")
	for _, path := range paths {
		err = errors.Join(err, r.owner.give(path))
	}
	return errors.Join(installErr, err, durable.Sync(r.Dir))
}
