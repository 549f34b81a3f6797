package backup

import (
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/storage/repair"
)

const repairHelp = `Repair recovers the intact data in the data directory of a single server after damage to
SQLite's write-ahead log, the journal or single records, or the loss of one of these
files. Stop the server first. Without flags, it repairs the installed service.

Repair builds a new database, verifies it as check does, and only then installs it. The
original files stay in a subdirectory. It needs free space of twice the data size.

It prints which revisions are lost, or that this is unknown. If any may be lost, it raises
the revision and marks it as compacted, so that clients list everything again. It changes
nothing if the data is sound or cannot be repaired. If it is interrupted, run it again.

Damage that needs another fix, such as a damaged segment of the history, is listed as
"remains", with advice. It does not affect the exit code, which is 0 if the database is
sound or was repaired, 1 if it cannot be repaired, and 2 if the command line is wrong.`

const repairExamples = `  # See what a repair would lose, and then do it
  keelson repair --dry-run
  keelson repair

  # Another data directory
  keelson repair --data-dir=/var/lib/keelson-b`

func newRepair(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "repair",
		Short:   "Recover a damaged data directory",
		Long:    repairHelp,
		Example: repairExamples,
		Args:    cli.NoArgs,
	}
	data := cli.AddDataFlags(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "repair a temporary copy, print the report, and change nothing")
	bump := cmd.Flags().Uint64("bump-revision", 0, "raise the revision by at least this `number` and mark it as compacted, even if nothing seems to be lost")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *bump > math.MaxInt64 {
			return config.Usagef("--bump-revision %d is too large", *bump)
		}
		at, err := data.ExistingLocation(cmd, environ)
		if err != nil {
			return err
		}
		dir, ok := repair.Dir(at.Data)
		if !ok {
			return config.Usagef("repair works only on a data directory; for %s, restore a backup (docs/restore.md)", at)
		}
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		report, err := repair.Run(ctx, repair.Options{
			Dir: dir, DryRun: *dryRun, Bump: int64(*bump),
			Progress: func(step string) { fmt.Fprintln(cmd.ErrOrStderr(), step) },
		})
		if err != nil {
			return err
		}
		if blobs := at.Data.History(); blobs != nil && report.Raised == 0 { // otherwise a server must first finish the compaction
			checkHistory(ctx, blobs, report.Result)
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), report)
		return err
	}
	return cmd
}
