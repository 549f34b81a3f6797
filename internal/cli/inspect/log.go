package inspect

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const logHelp = `Log prints every stored version of an object, of all objects in a namespace, or of keys,
including deleted ones: when it was written, which program wrote it, and which fields
changed.

A store keeps the versions since the last compaction and the one before it, and
kube-apiserver compacts every five minutes. Backups have older versions: repeat --from,
or specify a directory of backups, to read them as one history.

Times and program names come from the objects, mostly from managedFields, so times follow
the API server's clock. If an object does not tell the time, log prints the time that keelson
recorded, the times of the backups before and after the change, or "unknown".

In a running cluster most changes are status updates by controllers.
--no-status leaves them out. --operations shows one row for each command of a person or
pipeline, such as a Helm upgrade. --summary does the same in a terminal, and otherwise groups
the changes by object. With --audit-log, log also names the users.

Events and leases appear only if you name them. -o wide prints all changed fields, and
-o json prints one line of JSON per version.`

const logExamples = `  keelson log -A --since=1h --summary
  keelson log --operation=48230
  keelson log -A --since=1h --audit-log=/var/log/kubernetes/audit.log --by=alice
  keelson log -n shop --since=10:00 --until=10:15 --by=helm
  keelson log deploy/web -n shop
  keelson log deploy/web -n shop --no-status
  keelson log -n shop --since=10m -f
  keelson log ns/shop --from=backup.db
  keelson log deploy/web -n shop --from=/backup --from=http://127.0.0.1:2379
  keelson log cm -A -o wide`

func newLog(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "log [TYPE[/NAME]…]",
		Short:   "Show what changed, when, and which program changed it",
		Long:    logHelp,
		Example: logExamples,
	}
	flags, l, f := source.AddObjectFlags(cmd, environ), &logger{cmd: cmd}, cmd.Flags()
	cli.AddOutput(cmd, &l.format, "wide")
	f.BoolVarP(&l.follow, "follow", "f", false, "then print new changes until you press Ctrl-C")
	f.BoolVar(&l.noStatus, "no-status", false, "omit changes to status")
	f.StringVar(&flags.Since, "since", "", "omit changes before this `time`: "+cli.TimeFormats)
	f.StringVar(&l.until, "until", "", "omit changes after this `time`")
	f.StringSliceVar((*[]string)(&l.by), "by", nil, "only changes by these `writers`"+source.WritersHelp)
	f.BoolVar(&l.summary, "summary", false, "in a terminal, the same as --operations; in a pipe or with -o, group the changes by object, with those of controllers last")
	f.BoolVar(&l.operations, "operations", false, "print one row for each command of a person or pipeline")
	f.Int64Var(&l.operation, "operation", 0, "list the objects of the operation with this `revision`")
	flags.AddAuditFlag()
	cmd.RunE = cli.Retrying(func(ctx context.Context, _ *cobra.Command, args []string) error { return l.run(ctx, flags, args) })
	return cmd
}

func (l *logger) run(ctx context.Context, flags *source.Flags, args []string) (err error) {
	since, until, err := parsePeriod(flags.Since, l.until, time.Now())
	if err := cmp.Or(err, l.checkFollow(), flags.CheckOperation(l.operation)); err != nil {
		return err
	}
	all, err := flags.Open(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(all.Explain(ctx, err), all.Close()) }()
	defer flags.WarnOfAudit()
	what, err := all.Targets(ctx, args)
	switch {
	case err != nil:
		return err
	case l.follow && (all.Joined || all.Location.Kind != cli.KindServer):
		return config.Usagef("--follow needs a running server as its only source")
	case l.operation != 0 && len(args) == 0:
		return l.printOperation(ctx, all, nil)
	case l.operation != 0:
		return l.printOperation(ctx, all, what)
	}
	selection, list := what.Selection(), l.printVersions
	if _, terminal := l.cmd.OutOrStdout().(*cli.Terminal); l.operations || l.summary && terminal && l.format == "" {
		selection, list = operations.Scope(all.Store, what, len(args) > 0), l.printOperations
	} else if l.summary {
		list = l.printSummary
	}
	selection.Since, selection.Until = since, until
	unkept := make(query.Unkept)
	if len(args) > 0 { // heartbeats appear only if they are named
		selection.Unkept = unkept.Add
	}
	l.gaps.Collect(&selection)
	stored, err := list(ctx, all, selection)
	if err != nil {
		return err
	}
	unkept.Warn(all.Store, what)
	warnUnmatched(l.cmd, all)
	if l.follow {
		if l.printed == 0 {
			cli.Notef(l.cmd, "waiting for changes%s", source.NamespaceHint(l.cmd, what))
		}
		return l.followChanges(ctx, all, what.Selection())
	}
	newest, compacted := all.Revisions()
	if !stored {
		return query.ErrNotStored.Errorf("no versions found in revisions %d to %d of %s%s", compacted, newest, all.Location, source.NamespaceHint(l.cmd, what))
	}
	if hint := source.NamespaceHint(l.cmd, what); l.printed == 0 && hint != "" {
		cli.Notef(l.cmd, "no changes found since that time%s", hint)
	}
	if compacted > 0 && (!all.Continuous || flags.Since == "" && !l.cmd.Flags().Changed("timeline") && compacted > 1) {
		cli.Notef(l.cmd, "older versions than revision %d are compacted; a backup may have them (--from)", compacted)
	}
	return nil
}

// parsePeriod parses --since and --until. An empty text gives a zero time.
func parsePeriod(from, to string, now time.Time) (since, until time.Time, err error) {
	if from != "" {
		since, err = cli.ParseTimeFlag("--since", from, now)
	}
	if to == "" || err != nil {
		return since, until, err
	}
	if until, err = cli.ParseTimeFlag("--until", to, now); err == nil && until.Before(since) {
		err = config.Usagef("the period ends at %s, before it begins at %s", query.FormatTime(until), query.FormatTime(since))
	}
	return since, until, err
}

type logger struct {
	cmd      *cobra.Command
	format   string
	noStatus bool
	follow   bool
	by       writers.Names

	summary, operations bool
	operation           int64
	until               string

	printed int
	widths  []int // of the columns that are printed, except the last
	gaps    query.GapLines
}

const (
	screenLines  = 50
	routineLines = 5 // of a summary
	logHeader    = "REVISION\tTIME\tBY\tOBJECT\tCHANGE"
)

// fields returns how many fields of a change to print; 0 means all.
func (l *logger) fields() int {
	if l.format == "wide" {
		return 0
	}
	return 3
}

// align joins the cells of a row. A column never gets narrower than in earlier parts of the output.
func (l *logger) align(cells []string) string {
	for i := range l.widths {
		l.widths[i] = max(l.widths[i], utf8.RuneCountInString(cells[i]))
		cells[i] = fmt.Sprintf("%-*s", l.widths[i], cells[i])
	}
	return strings.Join(cells, "\t")
}

func (l *logger) printVersions(ctx context.Context, all *source.Reader, s past.Selection) (stored bool, err error) {
	if all.Audit == nil && !l.by.Match() { // otherwise a change without the writer in its metadata may be selected
		for _, name := range l.by {
			s.Writers = append(s.Writers, strings.TrimSpace(name))
		}
	}
	parts := 0
	write := func(lines []*query.LogLine) error {
		parts++
		lines = slices.DeleteFunc(lines, func(line *query.LogLine) bool { return line.Revision <= s.After })
		if l.format == "json" {
			return cli.PrintJSONLines(l.cmd.OutOrStdout(), lines)
		}
		buffer := bufio.NewWriter(l.cmd.OutOrStdout())
		out := cli.NewTable(buffer)
		if l.widths == nil {
			l.widths = make([]int, strings.Count(logHeader, "\t"))
			fmt.Fprintln(out, l.align(strings.Split(logHeader, "\t")))
		}
		for _, line := range lines {
			fmt.Fprintln(out, l.align(line.Cells(l.fields())))
		}
		return errors.Join(out.Flush(), buffer.Flush())
	}
	var held []*query.LogLine // a gap may follow them, and must share their columns
	stored, err = all.Log(ctx, s, !l.noStatus, func(lines []*query.LogLine) error {
		for _, line := range lines {
			if line.IsBy(l.by) {
				held = append(append(held, l.gaps.Before(line.Revision)...), line)
				l.printed++
			}
		}
		if len(l.gaps) > 0 && len(held) < screenLines {
			return nil
		}
		lines, held = held, nil
		return write(lines)
	})
	if err == nil && len(l.gaps) > 0 {
		err = write(append(held, l.gaps...))
	}
	if parts > 0 && errors.Is(err, rpctypes.ErrCompacted) { // starting over would repeat lines
		return stored, errors.New("the start of the history expired while it was read, so the output is incomplete: try again, or use --since")
	}
	if _, terminal := l.cmd.OutOrStdout().(*cli.Terminal); terminal && !l.follow && l.printed > screenLines {
		cli.Notef(l.cmd, "to see the changes of people and pipelines first, add --summary")
	}
	return stored, err
}

func (l *logger) printSummary(ctx context.Context, all *source.Reader, s past.Selection) (stored bool, err error) {
	lines, stored, err := all.NewSummary(l.by).Read(ctx, s, !l.noStatus)
	if err != nil {
		return stored, err
	}
	l.printed = len(lines)
	var rest string
	switch l.format {
	case "json":
		return stored, errors.Join(cli.PrintJSONLines(l.cmd.OutOrStdout(), l.gaps), cli.PrintJSONLines(l.cmd.OutOrStdout(), lines))
	case "":
		lines, rest = query.Abridge(lines, routineLines)
	}
	out := cli.NewTable(l.cmd.OutOrStdout())
	fmt.Fprintln(out, logHeader)
	for _, gap := range l.gaps {
		fmt.Fprintln(out, strings.Join(gap.Cells(0), "\t"))
	}
	for i, a := range lines {
		if a.Routine && (i == 0 || !lines[i-1].Routine) {
			fmt.Fprintln(out, "\nControllers, the busiest first:")
		}
		fmt.Fprintln(out, strings.Join(append(a.Cells(0)[:4], escape(a.Describe(l.fields()))), "\t"))
	}
	if rest != "" {
		fmt.Fprintf(out, "… and %s; -o wide lists them\n", rest)
	}
	return stored, out.Flush()
}
