package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const topHelp = `Top shows storage usage by resource and namespace: the number and size of
objects, and of old versions that the next compaction can free. The retained history is not
counted. With --writes it shows how much each program has written since the last
compaction, or the start of the retained history. Kubernetes does not record who deletes an
object, so deletions appear under "unknown". In a long history, so do encrypted objects.

--since shows what has grown since a time, and counts the old versions in the history too.
With --since or --objects, Leases and Events count only until they are compacted.`

const topExamples = `  keelson top
  keelson top --from=backup.db --show=0
  keelson top --writes
  keelson top --objects -n shop --since=12h -o json`

func newTop(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "top",
		Short:   "Show storage usage, and how much each program writes",
		Long:    topHelp,
		Example: topExamples,
		Args:    cli.NoArgs,
	}
	flags, t, f := source.AddFlags(cmd, environ), &top{cmd: cmd}, cmd.Flags()
	writes := f.Bool("writes", false, "show how much each program has written since the last compaction, "+
		"or the start of the retained history")
	f.IntVar(&t.show, "show", 20, "number of lines to print; 0 prints all")
	f.BoolVar(&t.Objects, "objects", false, "name single objects, not resources")
	f.StringVarP(&t.Namespace, "namespace", "n", "", "count only this `namespace`")
	cli.CompleteFlag(cmd, "namespace", flags.CompleteNamespace)
	f.BoolVarP(&flags.AllNamespaces, "all-namespaces", "A", false, "count all namespaces, which is the default")
	f.StringVar(&flags.Since, "since", "", "show the growth or the writes since this `time`: "+cli.TimeFormats)
	cli.AddOutput(cmd, &t.format)
	cmd.RunE = cli.Retrying(func(ctx context.Context, _ *cobra.Command, _ []string) (err error) {
		if t.show < 0 {
			return config.Usagef("--show=%d: use 0 for all lines", t.show)
		}
		if flags.AllNamespaces {
			t.Namespace = ""
		}
		if t.since, err = flags.SinceTime(); err != nil {
			return err
		}
		flags.StoredOnly = !*writes && t.since.IsZero()
		all, err := flags.Open(ctx, !t.since.IsZero())
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		if *writes {
			return t.printWrites(ctx, all.Store)
		}
		return t.printSizes(ctx, all.Store)
	})
	return cmd
}

type top struct {
	query.Breakdown
	cmd    *cobra.Command
	show   int
	since  time.Time
	format string
}

// subject returns what a line names.
func (t *top) subject() string {
	if t.Objects {
		return "object"
	}
	return "resource"
}

// start returns the revision of --since, or 0.
func (t *top) start(ctx context.Context, all *query.Store) (int64, error) {
	if t.since.IsZero() {
		return 0, nil
	}
	revision, err := all.RevisionAt(ctx, t.since, true, 0, func(format string, args ...any) { cli.Warnf(t.cmd, format, args...) })
	if errors.Is(err, query.ErrNotStored) {
		_, oldest := all.Revisions()
		if oldest > 1 {
			cli.Notef(t.cmd, "%s, which is after --since, so earlier changes are not counted", all.HistoryStart())
		}
		return max(oldest, 1), nil
	}
	if errors.Is(err, past.ErrGap) { // it has no writes to count
		return revision, nil
	}
	return revision, err
}

func (t *top) printSizes(ctx context.Context, all *query.Store) error {
	start, err := t.start(ctx, all)
	if err != nil {
		return err
	}
	usage, err := all.Sizes(ctx, t.Breakdown, start)
	if err != nil {
		return err
	}
	if t.format != "" {
		return t.printJSON(usage, t.subject(), "namespace", func(a query.Amount) map[string]any {
			row := map[string]any{"objects": a.Count, "bytes": a.Bytes, "oldVersions": a.OldCount, "oldBytes": a.OldBytes}
			if start != 0 {
				row["growthBytes"] = a.Growth
			}
			return row
		})
	}
	out := cli.NewTable(t.cmd.OutOrStdout())
	endLine := func(growth string) {
		if start != 0 {
			fmt.Fprint(out, "\t", growth)
		}
		fmt.Fprintln(out)
	}
	fmt.Fprint(out, strings.ToUpper(t.subject()), "\tNAMESPACE\tOBJECTS\tSIZE\tOLD VERSIONS\tTHEIR SIZE")
	endLine("GROWTH")
	usage.Top(t.show, func(name, namespace string, a query.Amount) {
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\t%d\t%s", name, namespace, a.Count, printable.Bytes(a.Bytes), a.OldCount, printable.Bytes(a.OldBytes))
		if a.Growth < 0 {
			endLine("-" + printable.Bytes(-a.Growth))
		} else {
			endLine("+" + printable.Bytes(a.Growth))
		}
	})
	return out.Flush()
}

func (t *top) printWrites(ctx context.Context, all *query.Store) error {
	usage, first, last, err := all.Writes(ctx, t.Breakdown, t.since)
	if err != nil {
		return err
	}
	if t.format != "" {
		return t.printJSON(usage, "by", t.subject(), func(a query.Amount) map[string]any { return map[string]any{"writes": a.Count, "bytes": a.Bytes} })
	}
	newest, compacted := all.Revisions()
	period := "their times are unknown"
	if !first.IsZero() {
		period = fmt.Sprintf("%s until %s, %v", query.FormatTime(first), query.FormatTime(last), last.Sub(first))
	}
	switch oldest := max(compacted, 1) + 1; {
	case oldest > newest:
		cli.Printf(t.cmd, "no writes after revision %d, where the history begins", newest)
	case t.since.IsZero():
		cli.Printf(t.cmd, "revisions %d to %d: %s", oldest, newest, period)
	case !first.IsZero():
		cli.Printf(t.cmd, "%s", period)
	}
	out := cli.NewTable(t.cmd.OutOrStdout())
	fmt.Fprintf(out, "BY\t%s\tWRITES\tBYTES\n", strings.ToUpper(t.subject()))
	var total int64
	usage.Top(t.show, func(by, name string, a query.Amount) {
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\n", by, name, a.Count, printable.Bytes(a.Bytes))
		total = a.Count // the last row has the sum
	})
	err = out.Flush()
	whole := all.Readable == nil && !all.Continuous && t.since.IsZero() && t.Breakdown == query.Breakdown{}
	if missing := newest - max(compacted, 1) - total; missing > 0 && whole {
		cli.Notef(t.cmd, "%d revisions are not counted: they were skipped, or are Leases and Events that an older release has compacted", missing)
	}
	return err
}

// printJSON prints the largest amounts under the two names, and the total of all.
func (t *top) printJSON(usage query.Usage, first, second string, fields func(query.Amount) map[string]any) error {
	items, total := []map[string]any{}, query.Amount{}
	usage.Top(0, func(a, b string, amount query.Amount) {
		total = amount // the last row has the sum
		if len(items) < min(cmp.Or(t.show, len(usage)), len(usage)) {
			item := fields(amount)
			item[first], item[second] = a, b
			items = append(items, item)
		}
	})
	return cli.PrintJSON(t.cmd, map[string]any{"items": items, "total": fields(total)})
}
