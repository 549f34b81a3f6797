package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const warningLines = 3

// printOperations prints a row for each operation, and then what controllers and Events have reported.
func (l *logger) printOperations(ctx context.Context, all *source.Reader, s past.Selection) (stored bool, _ error) {
	report, err := operations.Read(ctx, all.Store, s, l.by)
	if err != nil {
		return false, err
	}
	if l.printed = len(report.Activities); l.printed == 0 {
		if stored, err := all.HasVersions(ctx, s); !stored {
			return false, err
		}
	}
	if l.format == "json" {
		return true, errors.Join(cli.PrintJSONLines(l.cmd.OutOrStdout(), l.gaps), l.printOperationsJSON(report.Operations...))
	}
	warnings, err := operations.Warnings(ctx, all.Store, s.Since, s.Until)
	if err != nil {
		return true, err
	}
	l.printRows(all, report.Operations...)
	l.explainRows(all, report)
	if len(warnings) > warningLines && l.format != "wide" {
		l.printLine("\nThe last %d of %d kinds of Warning Events; -o wide lists all:", warningLines, len(warnings))
		warnings = warnings[len(warnings)-warningLines:]
	} else if len(warnings) > 0 {
		l.printLine("\nWarning Events:")
	}
	for _, w := range warnings {
		l.printLine("  %s  %s", cli.Clock(w.First, time.Now()), escape(fmt.Sprintf("%s (%d×) %s -n %s: %s", w.Reason, w.Count, w.Object, w.Namespace, w.Message)))
	}
	l.printLine("")
	if _, rest := query.Abridge(report.Activities, 0); rest != "" {
		l.printLine("Not shown: %s; --summary -o wide lists them.", rest)
	}
	if n := len(report.Operations); n > 0 {
		op := lastUndoable(all, report.Operations...)
		cli.Printf(l.cmd, "A row's objects:  keelson log%s", operationArguments(all, cmp.Or(op, report.Operations[n-1])))
		l.printUndo(all, op)
	}
	return true, nil
}

func (l *logger) explainRows(all *source.Reader, report *operations.Report) {
	if len(report.Operations) == 0 && len(l.by) > 0 && len(report.Writers) > 0 {
		cli.Printf(l.cmd, "%s", fit("--by has left out those of", report.Writers, l.columns()))
		if all.Audit == nil {
			l.printLine("To select a user, add --audit-log.")
		}
	}
	if report.Encrypted && all.Keys == nil {
		cli.Warnf(l.cmd, "encrypted objects may be in the wrong rows; add --encryption-provider-config")
	}
}

// printOperation prints the row of one operation, and its objects.
func (l *logger) printOperation(ctx context.Context, all *source.Reader, targets query.Targets) error {
	op, err := operations.Find(ctx, all.Store, targets, l.operation)
	switch {
	case errors.Is(err, query.ErrArgument):
		return config.Usagef("%s", err)
	case err != nil:
		return err
	case l.format == "json":
		return l.printOperationsJSON(op)
	}
	l.printRows(all, op)
	cli.Printf(l.cmd, "")
	for _, o := range op.Objects() {
		cli.Printf(l.cmd, "%s", fit("  "+o.Cells(0)[3], o.Details(), l.columns()))
	}
	cli.Printf(l.cmd, "")
	l.printUndo(all, lastUndoable(all, op))
	return nil
}

// operationArguments make log or undo find an operation among the same objects.
func operationArguments(all *source.Reader, op *operations.Operation) string {
	return fmt.Sprint(all.Scope(), " --operation=", op.Writes[0].Revision, all.SourceFlags("since"))
}

// lastUndoable returns the newest operation in a running cluster that undo is likely to take back, or nil.
// It makes no plan, which would read the cluster again.
func lastUndoable(all *source.Reader, ops ...*operations.Operation) *operations.Operation {
	for _, op := range slices.Backward(ops) {
		if all.InUse && !all.Raw && op.Undoable() {
			return op
		}
	}
	return nil
}

func (l *logger) printUndo(all *source.Reader, op *operations.Operation) {
	if op != nil {
		cli.Printf(l.cmd, "To take it back:  keelson undo%s", operationArguments(all, op))
	}
}

func (l *logger) columns() int {
	if l.format == "wide" {
		return math.MaxInt
	}
	return cli.Columns(l.cmd.OutOrStdout())
}

func (l *logger) printLine(format string, args ...any) {
	cli.Printf(l.cmd, "%s", cli.Truncate(fmt.Sprintf(format, args...), l.columns()))
}

// operationRow has the revision, the time and the user in its cells.
type operationRow struct {
	cells [3]string
	operations.Description
}

func (l *logger) printRows(all *source.Reader, ops ...*operations.Operation) {
	rows := []operationRow{{[3]string{"REVISION", "TIME", "USER"}, operations.Description{Headline: "OPERATION"}}}
	addGaps := func(before int64) {
		for _, gap := range l.gaps.Before(before) {
			rows = append(rows, operationRow{[3]string{gap.Cells(0)[0], timeOf(gap), "-"}, operations.Description{Headline: gap.Cells(0)[4]}})
		}
	}
	for _, op := range ops {
		first, d := op.Writes[0], op.Describe()
		addGaps(first.Revision)
		user := cli.Abbreviate(escape(cmp.Or(d.User.String(), "unknown")), l.columns()/4)
		rows = append(rows, operationRow{[3]string{fmt.Sprint(first.Revision), timeOf(first.LogLine), user}, d})
	}
	addGaps(math.MaxInt64)
	if len(rows) == 1 {
		l.printLine("No operations of people or pipelines were found.")
		return
	}
	widths := make([]int, 2, 3)
	if all.Audit != nil {
		widths = widths[:3]
	}
	for _, row := range rows {
		for i := range widths {
			widths[i] = max(widths[i], cli.Width(row.cells[i])+2)
		}
	}
	for _, row := range rows {
		var line string
		for i, width := range widths {
			line += row.cells[i] + strings.Repeat(" ", width-cli.Width(row.cells[i]))
		}
		cli.Printf(l.cmd, "%s", fit(line+escape(row.Headline), row.Details, l.columns()))
	}
}

func timeOf(l *query.LogLine) string {
	switch {
	case l.Time != "":
		return cli.Clock(query.ParseTime(l.Time), time.Now())
	case l.Until != "":
		return "until " + cli.Clock(query.ParseTime(l.Until), time.Now())
	}
	return "unknown"
}

// fit adds as many details to a line as there is room for, and counts the others. If not even one fits, they get a second line.
func fit(line string, details []string, columns int) string {
	rest := func(shown int) string {
		if shown >= len(details) {
			return ""
		}
		return fmt.Sprintf("; %d more", len(details)-shown)
	}
	if len(details) == 0 {
		return cli.Truncate(line, columns)
	}
	var above string
	if joined := line + ": " + escape(details[0]); cli.Width(joined+rest(1)) <= columns {
		line = joined
	} else {
		above, line = cli.Truncate(line+":", columns)+"\n", strings.Repeat(" ", 12)+escape(details[0])
	}
	shown := 1
	for ; shown < len(details); shown++ {
		longer := line + "; " + escape(details[shown])
		if cli.Width(longer+rest(shown+1)) > columns {
			break
		}
		line = longer
	}
	return above + cli.Truncate(line, columns-len(rest(shown))) + rest(shown)
}

func (l *logger) printOperationsJSON(ops ...*operations.Operation) error {
	type object struct {
		Namespace string   `json:"namespace,omitempty"`
		Name      string   `json:"name"`
		Change    string   `json:"change"`
		Details   []string `json:"details"`
	}
	type row struct {
		Revision  int64      `json:"revision"`
		Time      string     `json:"time,omitempty"`
		User      audit.User `json:"user,omitzero"`
		Operation string     `json:"operation"`
		Objects   []object   `json:"objects"`
	}
	var rows []row
	for _, op := range ops {
		d := op.Describe()
		r := row{Revision: op.Writes[0].Revision, Time: op.Writes[0].Time, User: d.User, Operation: d.Headline}
		for _, o := range op.Objects() {
			r.Objects = append(r.Objects, object{o.Namespace, o.Name, o.Effect, o.Details()})
		}
		rows = append(rows, r)
	}
	return cli.PrintJSONLines(l.cmd.OutOrStdout(), rows)
}
