package inspect

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const diffHelp = `Diff compares objects or keys at two revisions or times, or in two locations, such as
a backup and a running server. By default it compares the last compaction, or the
start of the retained history, with now.

Without names it compares all objects of the namespace except events and leases. The
exit code is 0 if nothing differs, 1 if something does, and 2 after an error.`

const diffExamples = `  # Changes since the oldest stored revision, and in the last two minutes
  keelson diff -n shop --summary
  keelson diff deploy/web -n shop --since=2m

  # Between two revisions
  keelson diff deploy/web -n shop --revision=48211 --to-revision=48230

  # Between a backup and the running server
  keelson diff -n shop --from=backup.db --to=http://127.0.0.1:2379`

func newDiff(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "diff [TYPE[/NAME]…]",
		Short:   "Compare objects at two revisions or times, or in two locations",
		Long:    diffHelp,
		Example: diffExamples,
	}
	flags, m := source.AddObjectFlags(cmd, environ), &source.Pair{}
	f := cmd.Flags()
	f.StringVar(&m.To, "to", "", "second `location` (default the same as the first)")
	f.Int64Var(&m.Revision[0], "revision", 0, "first `revision`")
	f.StringVar(&m.At[0], "at", "", "first `time`, instead of --revision: "+cli.TimeFormats)
	f.Int64Var(&m.Revision[1], "to-revision", 0, "second `revision` (default the newest)")
	f.StringVar(&m.At[1], "to-at", "", "second `time`, instead of --to-revision")
	cli.AddSince(cmd)
	cli.AddAlias(f, "until", "to-at")
	var format string
	cli.AddOutput(cmd, &format)
	summary := f.Bool("summary", false, "print one line for each object: created, changed or deleted")
	flags.Access.AddSecond(f)
	cmd.RunE = cli.Retrying(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		n, err := compare(ctx, cmd, flags, *m, *summary, format)
		if err != nil {
			return &cli.CompareError{Err: err}
		}
		if n > 0 {
			return &cli.LoggedError{Err: cli.ErrDifferent} // the difference is on stdout
		}
		return nil
	})
	return cmd
}

// compare prints the differences between the two sides, and returns the number of keys
// that differ.
func compare(ctx context.Context, cmd *cobra.Command, flags *source.Flags, m source.Pair, summary bool, format string) (n int, err error) {
	if err := m.Open(ctx, flags); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(m.First.Explain(ctx, err), m.Close()) }()
	args := cmd.Flags().Args()
	what, err := m.First.Targets(ctx, args)
	if err != nil {
		return 0, err
	}
	fromOldest := m.FromOldest()
	if err := m.ResolveRevisions(ctx); err != nil {
		return 0, err
	}
	if _, oldest := m.First.Revisions(); fromOldest && oldest > 1 {
		cli.Notef(cmd, "%s, so earlier changes are not shown; a backup may have them (--from)", m.First.HistoryStart())
	}
	m.First.SkipManaged, m.Second.SkipManaged = true, true
	d := query.Diff{First: m.First.Store, Second: m.Second.Store, Revision: m.Revision, Summary: summary}
	differing, err := d.Differing(ctx, what)
	defer func() { err = cmp.Or(err, errors.Join(d.Thinned.Err(), d.Unkept.Check(d.First, what))) }()
	if err == nil && !d.Found {
		advice := "check the names"
		if what.Namespaced() {
			advice += " and the namespace (-n or -A)"
		}
		cli.Warnf(cmd, "nothing was compared: neither side has such objects or keys; %s", advice)
	} else if err == nil && len(differing) == 0 && len(args) == 0 && source.NamespaceHint(cmd, what) != "" {
		cli.Notef(cmd, "only the namespace default was compared; for others, use -n or -A")
	}
	if err != nil || len(differing) == 0 {
		return 0, err
	}
	if summary { // its lines do not name the sides
		cli.Notef(cmd, "comparing revision %d of %s with revision %d of %s", m.Revision[0], m.First.Location, m.Revision[1], m.Second.Location)
	}
	var out bytes.Buffer // a retry must not repeat lines
	err = d.Each(ctx, what.Selection(), differing, func(one query.Difference) error {
		n++
		if format == "json" {
			return cli.PrintJSONLines(&out, []query.Difference{one})
		}
		_, err := out.WriteString(printable.Lines(one.String()))
		return err
	})
	if err == nil {
		_, err = out.WriteTo(cmd.OutOrStdout())
	}
	warnUnmatched(cmd, m.First)
	if err == nil && n == 0 && len(m.First.Unmatched) > 0 {
		err = errors.New("only objects with unknown labels differ")
	}
	return n, err
}
