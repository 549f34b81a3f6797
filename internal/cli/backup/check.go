package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/kube/decodecheck"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/storage/check"
)

const checkHelp = `Check reads all of keelson's data and reports damage. It verifies checksums, finds
missing and misplaced records, and checks counters, versions, leases and the retained
history. In a data directory it also checks SQLite's file and write-ahead log, and the
Raft log of a cluster node. Each finding is one line, which also says what to do. Check
changes nothing.

Select the data as for the server: with --data-dir, --datastore, --config-file, or the
server's variables. No server may use a data directory during the check, so stop the
server first. Servers that share a database can keep running;
check reads a consistent view of their data.

With --objects, check looks only for Kubernetes objects that cannot be decoded. A single
one makes kubectl get and controllers fail for its whole resource. This check reads a
running server, or any source that keelson get accepts (--from). It ignores the server's
variables.

The exit code is 0 if there is no damage, 1 if check found some or could not read the
data, and 2 if the command line is wrong. With --objects it is 4 if no damage was found,
but some objects could not be checked, or there were none.`

const checkExamples = `  keelson check --data-dir=/var/lib/keelson
  keelson check --data-dir=/var/lib/keelson -o json
  KEELSON_DATASTORE=postgres://keelson@db/keelson keelson check
  keelson check --objects`

// errFindings ends the command after the report was printed.
var errFindings = errors.New("something was found")

func newCheck(environ []string) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:     "check",
		Short:   "Check all data for damage",
		Long:    checkHelp,
		Example: checkExamples,
		Args:    cli.NoArgs,
	}
	data := cli.AddDataFlags(cmd)
	cli.AddOutput(cmd, &format, "simple")
	cli.AddWriteOut(cmd)
	objects := cmd.Flags().Bool("objects", false, "look only for Kubernetes objects that cannot be decoded")
	sources := source.AddFlags(cmd, environ)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		write := printCheck
		if format == "json" {
			write = printCheckJSON
		}
		report := func(at cli.Location, r decodecheck.Report) error {
			if err := write(cmd.OutOrStdout(), at, r); err != nil {
				return err
			}
			if !r.Clean() {
				return &cli.LoggedError{Err: errFindings}
			}
			return nil
		}
		if *objects {
			return checkObjects(cmd, environ, sources, data, report)
		}
		if len(sources.From) > 0 {
			return config.Usagef("--from works only with --objects; use --data-dir, --datastore or --config-file")
		}
		at, err := data.ExistingLocation(cmd, environ)
		if err != nil {
			return err
		}
		r, err := checkLocation(cmd, at)
		if err != nil {
			if r != nil && !r.Clean() { // the findings usually say more than err
				cli.Warnf(cmd, "the check did not finish; it has found:")
				err = errors.Join(err, printFindings(cmd.ErrOrStderr(), r))
			}
			return err
		}
		return report(at, decodecheck.Report{Report: r})
	}
	return cmd
}

func checkLocation(cmd *cobra.Command, at cli.Location) (*check.Report, error) {
	ctx, stop := cli.Interruptible(cmd)
	defer stop()
	opening := at.StartWait(ctx)
	defer opening.End()
	var bar *cli.Progress
	report := func(records, of int64) {
		if bar == nil {
			opening.End()
			bar = cli.StartProgress(cmd.ErrOrStderr(), "checking", of)
		}
		bar.Set(records)
	}
	r, err := at.Data.Check(ctx, report)
	if bar != nil {
		bar.End()
	}
	if blobs := at.Data.History(); err == nil && blobs != nil {
		checkHistory(ctx, blobs, r)
		err = ctx.Err()
	}
	return r, err
}

// checkHistory reads the retained history as keelson log does, up to the first damaged segment, and compares the keys with it.
func checkHistory(ctx context.Context, blobs archive.Blobs, r *check.Report) {
	view, err := archive.NewView(ctx, blobs, r.Compacted)
	if err == nil {
		if view.AfterGap() { // not damage: an unfinished compaction also leaves one
			r.Warnings = append(r.Warnings, fmt.Sprintf("the history has a gap, so versions that were replaced or deleted up to revision %d cannot be read; "+
				"current keys are not affected. If a compaction was in progress, check again after a server has finished it", view.Oldest()))
		}
		err = r.CompareHistory(ctx, view)
	}
	if damaged, ok := errors.AsType[*archive.DamagedError](err); ok {
		r.Findings = append(r.Findings, check.Finding{
			Kind: "history", Where: "segment " + damaged.Segment(), Problem: damaged.Unwrap().Error(),
			Advice: "current keys are not affected: move this segment out of the history, which then starts after it, and check again",
		})
	} else if errors.Is(err, archive.ErrDropped) { // by a running server
		r.Notes = append(r.Notes, "the history was not checked completely: "+err.Error())
	} else if err != nil {
		r.Findings = append(r.Findings, check.Finding{
			Kind: "history", Where: "segments", Problem: "they cannot be read, so they were not checked: " + err.Error(),
			Advice: "the history may be intact: fix the cause, and check again",
		})
	}
}

func printCheckJSON(w io.Writer, _ cli.Location, r decodecheck.Report) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(r)
}

func printCheck(w io.Writer, at cli.Location, r decodecheck.Report) error {
	if err := printFindings(w, r.Report); err != nil {
		return err
	}
	var out []byte
	if len(r.Omitted) > 0 {
		out = append(out, "note: to list all findings, add -w json\n"...)
	}
	for _, note := range r.Notes {
		out = fmt.Appendf(out, "note: %s\n", note)
	}
	for _, warning := range r.Warnings {
		out = fmt.Appendf(out, "warning: %s\n", warning)
	}
	out = append(out, summary(at, r.Report)...)
	_, err := w.Write(out)
	return err
}

func printFindings(w io.Writer, r *check.Report) error {
	var out []byte
	for _, f := range r.Findings {
		out = fmt.Appendf(out, "%s: %s: %s; %s\n", f.Kind, f.Where, f.Problem, f.Advice)
	}
	for kind, n := range r.More {
		out = fmt.Appendf(out, "%s: %d more like these\n", kind, n)
	}
	_, err := w.Write(out)
	return err
}

// summary returns the last line that check prints.
func summary(at cli.Location, r *check.Report) string {
	verdict := "all is well"
	switch n := r.Count(); {
	case n == 1:
		verdict = "1 thing is wrong"
	case n > 1:
		verdict = fmt.Sprintf("%d things are wrong", n)
	case r.Removed:
		verdict = "no damage found, but this node was removed from its cluster"
	case len(r.Warnings) > 0:
		verdict = "no damage found, but see the warnings"
	}
	if r.Driver == "objects" {
		switch {
		case !r.Clean():
		case r.Keys == 0:
			verdict = "nothing was checked"
		case r.Unchecked > 0:
			verdict = fmt.Sprintf("no damage found, but %d could not be checked", r.Unchecked)
		case len(r.Notes) > 0:
			verdict = "no damage found, but see the notes"
		}
		return fmt.Sprintf("%s: %s, revision %d: %s\n", at, query.Count(int(r.Keys), "object", "objects"), r.Revision, verdict)
	}
	return fmt.Sprintf("%s (%s): %d records, %d keys, %d leases, revision %d, compacted %d: %s\n",
		at, r.Driver, r.Records, r.Keys, r.Leases, r.Revision, r.Compacted, verdict)
}
