package inspect

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/printable"
)

const topHelp = `Top shows storage usage by resource and namespace: the number and size of
objects, and of old versions that the next compaction can free. The retained history is not
counted. With --writes it shows how much each program has written since the last
compaction, or the start of the retained history. Kubernetes does not record who deletes an
object, so deletions appear under "unknown". In a long history, so do encrypted objects.`

const topExamples = `  keelson top
  keelson top --from=backup.db --show=0
  keelson top --writes`

func newTop(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "top",
		Short:   "Show storage usage, and how much each program writes",
		Long:    topHelp,
		Example: topExamples,
		Args:    cli.NoArgs,
	}
	flags := source.AddFlags(cmd, environ)
	writes := cmd.Flags().Bool("writes", false, "show how much each program has written since the last compaction, "+
		"or the start of the retained history")
	show := cmd.Flags().Int("show", 20, "number of lines to print; 0 prints all")
	cmd.RunE = retrying(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		if *show < 0 {
			return config.Usagef("--show=%d: use 0 for all lines", *show)
		}
		flags.StoredOnly = !*writes
		all, err := flags.Open(ctx, false)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		if *writes {
			return printWrites(ctx, cmd, all.Store, *show)
		}
		return printSizes(ctx, cmd, all.Store, *show)
	})
	return cmd
}

func printSizes(ctx context.Context, cmd *cobra.Command, all *objects.Store, show int) error {
	usage, err := all.Sizes(ctx)
	if err != nil {
		return err
	}
	out := newColumns(cmd.OutOrStdout())
	fmt.Fprintln(out, "RESOURCE\tNAMESPACE\tOBJECTS\tSIZE\tOLD VERSIONS\tTHEIR SIZE")
	usage.Top(show, func(resource, namespace string, a objects.Amount) {
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\t%d\t%s\n", resource, namespace, a.Count, printable.Bytes(a.Bytes), a.OldCount, printable.Bytes(a.OldBytes))
	})
	return out.Flush()
}

func printWrites(ctx context.Context, cmd *cobra.Command, all *objects.Store, show int) error {
	usage, first, last, err := all.Writes(ctx)
	if err != nil {
		return err
	}
	newest, compacted := all.Revisions()
	period := "their times are unknown"
	if !first.IsZero() {
		period = fmt.Sprintf("%s until %s, %v", objects.FormatTime(first), objects.FormatTime(last), last.Sub(first))
	}
	if oldest := max(compacted, 1) + 1; oldest <= newest {
		cli.Printf(cmd, "revisions %d to %d: %s", oldest, newest, period)
	} else {
		cli.Printf(cmd, "no writes after revision %d, where the history begins", newest)
	}
	out := newColumns(cmd.OutOrStdout())
	fmt.Fprintln(out, "BY\tRESOURCE\tWRITES\tBYTES")
	var total int64
	usage.Top(show, func(by, resource string, a objects.Amount) {
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\n", by, resource, a.Count, printable.Bytes(a.Bytes))
		total = a.Count // the last row has the sum
	})
	err = out.Flush()
	if missing := newest - max(compacted, 1) - total; missing > 0 && all.Readable == nil && !all.Continuous {
		cli.Notef(cmd, "%d revisions are not counted: they were skipped, or are Leases and Events that an older release has compacted", missing)
	}
	return err
}
