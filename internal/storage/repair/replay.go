package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// replay makes a copy of the database that contains as much of the WAL as is consistent, and
// returns its directory. SQLite never sees the WAL: it would stop at the damage, and write the
// old pages before it over newer ones that a checkpoint has copied.
func (r *repair) replay(ctx context.Context) (dir string, err error) {
	index, err := sqlitefile.ReadIndex(r.from)
	if err != nil {
		return "", err
	}
	w := &wal{}
	if w.db, err = os.Open(r.from); err != nil {
		return "", err
	}
	defer w.db.Close()
	damaged := false
	if w.file, err = os.Open(r.from + "-wal"); err == nil {
		defer w.file.Close()
		if damaged, err = r.walDamaged(); err == nil {
			err = w.scan(damaged)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	// Frames after the last good commit count if they may have been acknowledged.
	end, known := w.committed(len(w.frames)), int(index.Frames(w.salts))
	acknowledged := min(max(end, known), len(w.frames))
	for i := acknowledged; damaged && known <= end && i < len(w.frames); i++ {
		if w.frames[i].ours {
			acknowledged = i + 1
		}
	}
	if known <= end && !slices.ContainsFunc(w.frames[end:acknowledged], isBad) {
		acknowledged = end // an unfinished transaction
	}
	if err := w.records(acknowledged, r.report.see); err != nil {
		return "", err
	}
	dir = filepath.Join(r.work, "copy")
	bad := slices.ContainsFunc(w.frames[:acknowledged], isBad)
	unexplained := damaged && !bad && !w.mended
	best, err := r.choose(ctx, w, dir, !bad && !unexplained && known <= end)
	if err != nil {
		return "", err
	}
	switch {
	case index.LostWAL(r.from):
		r.report.Unknown = "the write-ahead log is missing or empty, or begins with zeros"
	case known > len(w.frames):
		r.report.Unknown = "the end of the write-ahead log is missing"
	case unexplained && end > 0 && best.to == 0:
		r.report.Unknown = "the write-ahead log does not belong to this state of the database"
	case w.hides(acknowledged, best.head), unexplained:
		r.report.Unknown = "the end of the write-ahead log cannot be read"
	case best.file:
		r.report.Unknown = "the structure of the database is damaged, which can hide its newest rows"
	}
	return dir, nil
}

func isBad(f frame) bool { return !f.good }

// walDamaged asks the driver. It inspects links to the files, because the lock is ours.
func (r *repair) walDamaged() (bool, error) {
	dir := filepath.Join(r.work, "links")
	if err := r.link(dir); err != nil {
		return false, err
	}
	in, err := sqlite.Inspect(dir)
	if err == nil {
		err = errors.Join(in.CheckWAL(), in.Close())
	}
	if errors.Is(err, eventlog.ErrCorrupt) {
		return true, os.RemoveAll(dir)
	}
	return false, errors.Join(err, os.RemoveAll(dir))
}

// candidate is a copy of the database with a span of the WAL.
type candidate struct {
	span
	clean bool   // check finds nothing
	fault string // why rebuild cannot use it; empty if it may
	file  bool   // SQLite finds damage
	head  int64  // seq of the newest row
}

// better reports whether c is a better start for rebuild than other.
func (c candidate) better(other candidate) bool {
	if c.clean != other.clean {
		return c.clean
	}
	return c.fault == "" && (other.fault != "" || c.head > other.head)
}

// choose leaves the best candidate in dir. Rows never change, and have checksums and
// consecutive numbers, so a mix of old and new pages does not pass the check. complete
// says that all frames are good, so that there is nothing to choose.
func (r *repair) choose(ctx context.Context, w *wal, dir string, complete bool) (best candidate, err error) {
	var newest int64
	for _, f := range w.frames {
		newest = max(newest, f.newest)
	}
	spans := w.spans()
	if complete {
		spans = spans[:1]
	}
	var c candidate
	for i, s := range spans {
		// Only the database alone can be newer than the whole WAL, if that is a stale one.
		if best.clean && best.head >= newest && s != (span{}) {
			continue
		}
		if err := w.copy(s, dir); err != nil {
			return best, err
		}
		if c, err = try(ctx, s, dir); err != nil {
			return best, err
		}
		if c.file && len(spans) > 1 && c.fault == "" {
			c.fault = "the pages of the database and of the write-ahead log do not fit together"
		}
		if i == 0 || c.better(best) {
			best = c
		}
	}
	if best.fault != "" {
		return best, fmt.Errorf("%w: %s", eventlog.ErrCorrupt, best.fault)
	}
	if c.span != best.span {
		err = w.copy(best.span, dir)
	}
	return best, err
}

// copy writes the database with the frames of s to dir.
func (w *wal) copy(s span, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	db, err := os.OpenFile(filepath.Join(dir, layout.Database), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if _, err = w.db.Seek(0, io.SeekStart); err == nil {
		_, err = io.Copy(paced.NewWriter(db), w.db)
	}
	if err == nil {
		err = w.apply(s, db)
	}
	if err == nil {
		err = sqlitefile.CorrectHeader(db)
	}
	return errors.Join(err, db.Close())
}

// try checks the copy in dir.
func try(ctx context.Context, s span, dir string) (candidate, error) {
	c := candidate{span: s, clean: true}
	report, err := datadir.Place(dir).Check(ctx, nil)
	if errors.Is(err, sqlite.ErrForeign) || errors.Is(err, eventlog.ErrCorrupt) {
		return candidate{span: s, fault: err.Error()}, nil
	}
	if err != nil {
		return c, err
	}
	for _, f := range report.Findings {
		if !needsRepair(f) || f.Kind == datadir.KindJournal { // the copy has none
			continue
		}
		c.clean, c.file = false, c.file || f.Kind == datadir.KindFile
		if c.fault == "" && (f.Kind == check.KindRead || f.Kind == check.KindMissing || f.Kind == check.KindCounters) {
			c.fault = describe(f)
		}
	}
	in, err := sqlite.Inspect(dir)
	if err == nil {
		c.head, err = in.Newest()
		err = errors.Join(err, in.Close())
	}
	if errors.Is(err, eventlog.ErrCorrupt) {
		return candidate{span: s, fault: strings.ReplaceAll(err.Error(), dir+"/", "")}, nil
	}
	return c, err
}
