package copies

import (
	"bytes"
	"context"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/format/pack"
	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/datadir"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
)

func openSnapshot(ctx context.Context, path string) (past.Reader, error) {
	src, err := etcdfile.Open(ctx, path, etcdfile.OpenOptions{})
	if err != nil {
		return nil, err
	}
	return past.OfSource(src, snapshot.Aside{Beside: filepath.Dir(path)}, nil), nil
}

func openDirectory(ctx context.Context, path string) (past.Reader, error) {
	aside := snapshot.Aside{Beside: path}
	src, err := datadir.Place(path).Source(ctx, aside, quiet)
	if err != nil {
		return nil, err
	}
	return past.WithArchive(ctx, past.OfSource(src, aside, nil), archive.InDirectory(path), aside)
}

// search returns the keys outside skip that have a purged value in a copy, and closes r. The served value does not count.
func search(ctx context.Context, r past.Reader, purges purge.List, skip pack.Ranges, lookUp LookUp) (keys []string) {
	defer func() { _ = r.Close() }() // only read
	var selected past.Selection
	for _, part := range purges.Ranges() {
		selected.Ranges = append(selected.Ranges, past.Range(part))
	}
	_ = r.Versions(ctx, selected, func(v *past.Version) error { // those before any damage still count
		key := string(v.Key)
		hasValue := !v.Deleted && v.Thinned == 0 && string(v.Value) != pack.PurgedValue
		if !hasValue || skip.Has(key) || !purges.Hides(key, v.Revision) {
			return nil
		}
		served, err := lookUp(ctx, key)
		if !served.Exists || !bytes.Equal(served.Value, v.Value) {
			keys = append(keys, key)
		}
		return err
	})
	return keys
}
