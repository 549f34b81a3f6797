package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/durable"
)

// keepUnshipped reports the revisions that only the replaced data has, and saves a data directory
// as a snapshot. It saves even if it finds none: data that started empty or from an old copy has
// other writes under the same revisions. Replaced data is often damaged, so a failed save is only a warning.
func (r *restoreCommand) keepUnshipped(ctx context.Context, cmd *cobra.Command, to cli.Location) error {
	if r.Backup == nil || r.Replaced.Revision <= 1 {
		return nil
	}
	last := r.Replaced.Revision
	count, exact, err := r.Backup.Unshipped(ctx, last, r.Replaced.Compacted)
	if err != nil || count == 0 && exact && to.Directory() == "" {
		return err
	}
	found := fmt.Sprintf("%d (%d to %d)", count, last-count+1, last)
	if !exact {
		found = "at least " + found
	}
	found = fmt.Sprintf("%s has revisions that were never shipped to the backup: %s", to, found)
	switch {
	case count == 0 && !exact: // a compaction at the newest revision looks like the jump of a restore
		found = fmt.Sprintf("%s is at revision %d, which is not in the backup: if it was used since it was last restored, it may have writes that the backup lacks", to, last)
	case count == 0:
		found = fmt.Sprintf("%s is not ahead of the backup, but has other writes if it started empty or from an old copy", to)
	}
	file := replacedFile(to.Directory(), last)
	switch {
	case to.Directory() == "":
		cli.Warnf(cmd, "%s. The restore discards them, and keeps no copy of a database", found)
	case r.DryRun:
		if why := obstacle(ctx, to); why != "" {
			cli.Warnf(cmd, "%s. Expect the restore to discard them and keep no copy, because %s. If you may need them, copy the whole directory first", found, why)
		} else {
			cli.Warnf(cmd, "%s. The restore would save the old data as %s, if the disk has enough space", found, file)
		}
	default:
		switch err := saveReplaced(ctx, cmd, to, file); {
		case ctx.Err() != nil:
			return errors.New("interrupted: the data was not replaced")
		case err == nil:
			cli.Warnf(cmd, "%s. The old data stays in %s, a snapshot with all Secrets: delete it when you no longer need it", found, file)
		default: // an error about the data advises on a rescue, for which it is too late
			cli.Warnf(cmd, "%s. The restore discards them, because the old data cannot be saved: %s", found, cmp.Or(obstacle(ctx, to), err.Error()))
		}
	}
	return nil
}

// obstacle returns what may prevent a snapshot of data, or "". Unlike opening the data, it changes nothing.
func obstacle(ctx context.Context, data cli.Location) string {
	defer data.StartWait(ctx).End()
	switch report, err := data.Data.Check(ctx, nil); {
	case err != nil:
		return "the old data cannot be read"
	case report.Incomplete:
		return "the last writes of this node are only in its Raft log"
	case !report.Clean():
		return "the old data is damaged"
	}
	return ""
}

// replacedFile returns a name for the old data that spares the file of an earlier restore.
func replacedFile(dir string, revision int64) string {
	file := filepath.Join(dir, fmt.Sprintf("before-restore-%d.db", revision))
	for n := 2; ; n++ {
		if _, err := os.Lstat(file); err != nil {
			return file
		}
		file = filepath.Join(dir, fmt.Sprintf("before-restore-%d-%d.db", revision, n))
	}
}

// saveReplaced saves a snapshot, unless that takes the space that the restore needs.
func saveReplaced(ctx context.Context, cmd *cobra.Command, data cli.Location, file string) error {
	killed, _ := durable.Match(data.Directory(), "before-restore-*.db.part-*") // the save reports an unusable directory
	for _, part := range killed {
		_ = os.Remove(part)
	}
	_, size, err := writeData(ctx, cmd, data, file, true, replacedLogger(cmd))
	if err != nil {
		return err
	}
	if err := durable.CheckRoom(data.Directory(), size, 0); errors.Is(err, durable.ErrRoom) {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}
