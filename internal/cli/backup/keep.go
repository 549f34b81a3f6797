package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// keptDir returns the directory for copies of replaced data.
func keptDir(at cli.Location, flags *cli.DataFlags) string {
	return cli.Absolute(cmp.Or(at.Directory(), flags.Config.Server.DataDir, "."))
}

// keptName returns the path for keepCopy: a data directory, or else a snapshot, which has no history.
func keptName(old copying.Replaced, at cli.Location, flags *cli.DataFlags, files bool) string {
	if files {
		return restore.KeptName(keptDir(at, flags), old.Revision, "")
	}
	return restore.KeptName(keptDir(at, flags), old.Revision, ".db")
}

// keepCopy copies data to a path from keptName, unless that takes the space that backup needs.
func keepCopy(ctx context.Context, cmd *cobra.Command, data cli.Location, path string, backup mvcc.State) (err error) {
	restore.RemoveUnfinished(filepath.Dir(path))
	switch err = os.MkdirAll(filepath.Dir(path), 0o700); {
	case err != nil:
	case filepath.Ext(path) != "":
		_, _, err = writeData(ctx, cmd, data, path, false, copying.ReplacedLogger(cmd))
	case data.Directory() == "":
		defer data.StartWait(ctx).End()
		err = copies.KeepDatabase(ctx, data.Data, path, copying.ReplacedLogger(cmd))
	default:
		defer data.StartWait(ctx).End()
		err = restore.KeepFiles(path)
	}
	if backup.Bytes *= 2; err == nil && data.CheckSpace(backup) != nil { // pages can be half empty
		return errors.Join(durable.ErrRoom, os.RemoveAll(path))
	}
	return err
}

// keepReplaced keeps a copy for snapshot restore --force. Scripts rely on that flag, so a failure is only a warning.
func (r *restoreCommand) keepReplaced(ctx context.Context, cmd *cobra.Command, to cli.Location, backup mvcc.State) error {
	if r.old.Revision <= 1 && r.old.Obstacle == "" {
		return nil
	}
	if r.Backup != nil && r.old.Revision > 1 {
		count, exact, err := r.Backup.Unshipped(ctx, r.old.Revision, r.old.Compacted)
		if err != nil {
			return err
		}
		warnOfUnshipped(cmd, to, r.old.Revision, count, exact)
	}
	path := keptName(r.old, to, r.data, r.old.Obstacle != "" && to.Directory() != "")
	if r.DryRun {
		cli.Notef(cmd, "the restore would save the old data as %s, if the disk has enough space", path)
		return nil
	}
	switch err := keepCopy(ctx, cmd, to, path, backup); {
	case ctx.Err() != nil:
		return errors.New("interrupted: the data was not replaced")
	case err != nil: // an error about the data advises on a rescue, for which it is too late
		cli.Warnf(cmd, "the restore keeps no copy, because the old data cannot be saved: %s", cmp.Or(r.old.Obstacle, err.Error()))
	default:
		cli.Notef(cmd, "the old data stays in %s, with all Secrets: delete it when you no longer need it", path)
	}
	return nil
}

func warnOfUnshipped(cmd *cobra.Command, to cli.Location, last, count int64, exact bool) {
	found := fmt.Sprintf("%d (%d to %d)", count, last-count+1, last)
	if !exact {
		found = "at least " + found
	}
	if count > 0 {
		cli.Warnf(cmd, "%s has revisions that were never shipped to the backup: %s", to, found)
	}
}
