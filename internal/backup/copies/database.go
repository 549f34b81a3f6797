package copies

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// KeepDatabase copies a shared database and its history to path, as a single server's data directory.
// The copy appears complete or not at all.
func KeepDatabase(ctx context.Context, from driver.Offline, path string, log *logrus.Entry) error {
	src, err := from.Source(ctx, driver.SourceOptions{Logger: log})
	if err != nil {
		return err
	}
	part := path + ".part-0"
	defer func() { _ = os.RemoveAll(part) }() // otherwise the next purge or restore does
	target, err := datadir.Place(part).Target(&driver.Config{Logger: log}, false)
	if err == nil {
		_, err = snapshot.Copy(ctx, datalog.NewSink(target, datalog.Options{}), src, nil)
	}
	if err := errors.Join(err, src.Close()); err != nil {
		return err
	}
	if err := archive.Copy(ctx, archive.InDirectory(part), from.History()); err != nil {
		return err
	}
	return errors.Join(os.Rename(part, path), durable.Sync(filepath.Dir(path)))
}
