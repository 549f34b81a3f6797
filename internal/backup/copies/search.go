package copies

import (
	"bytes"
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

func scanSnapshot(ctx context.Context, path string, fn func(*eventlog.Record) error) error {
	src, err := etcdfile.Open(ctx, path, etcdfile.OpenOptions{})
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // only read
	return src.Records(ctx, fn)
}

// openDirectory leaves out a compaction that the copy's history has not kept yet, or its versions would be in neither.
func openDirectory(ctx context.Context, path string) (snapshot.Source, error) {
	opt := driver.SourceOptions{Aside: snapshot.Aside{Beside: path}, Logger: quiet, History: archive.InDirectory(path)}
	return datadir.Place(path).Source(ctx, opt)
}

// scanDirectory includes the retained history.
func scanDirectory(ctx context.Context, path string, fn func(*eventlog.Record) error) error {
	src, err := openDirectory(ctx, path)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // only read
	if err := src.Records(ctx, fn); err != nil {
		return err
	}
	history, err := archive.NewView(ctx, archive.InDirectory(path), max(src.State().Compacted, 0))
	if err != nil {
		return err
	}
	return history.Records(ctx, fn)
}

var placeholders = []string{pack.PurgedValue, pack.ThinnedValue, archive.LostValue}

// hasPurgedValue reports whether a record of a copy has a purged value. The served value does not count.
func hasPurgedValue(ctx context.Context, r *eventlog.Record, purges purge.List, lookUp LookUp) (bool, error) {
	if r.Kind != eventlog.KindPut || !purges.Hides(string(r.Key), r.Revision.Main) || slices.Contains(placeholders, string(r.Value)) {
		return false, nil
	}
	served, err := lookUp(ctx, string(r.Key))
	return !served.Exists || !bytes.Equal(served.Value, r.Value), err
}
