package cmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const checkHelp = `Check reads all of keelson's data and reports damage. It verifies checksums, finds
missing and misplaced records, and checks counters, versions, leases and the retained
history. In a data directory it also checks SQLite's file and write-ahead log, and the
Raft log of a cluster node. Each finding is one line, which also says what to do. Check
changes nothing.

Name the data as for the server: with --data-dir, --datastore, --config-file, or the
server's variables. No server may use a data directory meanwhile: stop the server, or
check a copy of all files. Servers that share a database go on; check reads one state
of their data.

With --objects, check looks only for Kubernetes objects that cannot be decoded. A single
one makes kubectl get and controllers fail for its whole resource. This check reads a
running server, or any place that keelson get accepts (--from).

The exit code is 0 if all is well, 1 if check found something or could not read the
data, and 2 if the command line is wrong.`

const checkExamples = `  keelson check --data-dir=/var/lib/keelson
  keelson check --data-dir=/var/lib/keelson -w json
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
		Args:    noArgs,
	}
	data := addDataFlags(cmd)
	cmd.Flags().StringVarP(&format, "write-out", "w", "simple", "`format`: simple or json")
	objects := cmd.Flags().Bool("objects", false, "look only for Kubernetes objects that cannot be decoded")
	where := addPlaceFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		write, ok := checkFormats[format]
		if !ok {
			return config.Usagef("--write-out %s: use simple or json", format)
		}
		if *objects {
			return looks(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
				return runObjects(ctx, cmd, environ, data, where, write)
			})(cmd, nil)
		}
		if len(where.from) > 0 {
			return config.Usagef("--from works only with --objects; use --data-dir, --datastore or --config-file")
		}
		at, err := data.place(cmd, environ)
		if err != nil {
			return err
		}
		r, err := checkPlace(cmd, at)
		if err != nil {
			if r != nil && !r.Clean() { // the findings usually say more than err
				warn(cmd, "the check did not finish; it has found:")
				err = errors.Join(err, printFindings(cmd.ErrOrStderr(), r))
			}
			return err
		}
		if err := write(cmd.OutOrStdout(), at, r); err != nil {
			return err
		}
		if !r.Clean() {
			return &loggedError{errFindings}
		}
		return nil
	}
	return cmd
}

func checkPlace(cmd *cobra.Command, at place) (*check.Report, error) {
	ctx, stop := interruptible(cmd)
	defer stop()
	opening := at.await(ctx)
	defer opening.End()
	var bar *progress
	report := func(records, of int64) {
		if bar == nil {
			opening.End()
			bar = startProgress(cmd.ErrOrStderr(), "checking", of)
		}
		bar.set(records)
	}
	r, err := at.data.Check(ctx, report)
	if bar != nil {
		bar.end()
	}
	if blobs := at.data.History(); err == nil && blobs != nil {
		checkHistory(ctx, blobs, r)
		err = ctx.Err()
	}
	return r, err
}

// checkHistory reads the retained history as keelson log does, up to the first damaged segment.
func checkHistory(ctx context.Context, blobs archive.Blobs, r *check.Report) {
	view, err := archive.NewView(ctx, blobs, r.Compacted)
	if err == nil {
		err = view.Records(ctx, func(*eventlog.Record) error { return nil })
	}
	if damaged, ok := errors.AsType[*archive.DamagedError](err); ok {
		r.Findings = append(r.Findings, check.Finding{
			Kind: "history", Where: "segment " + damaged.Segment(), Problem: damaged.Unwrap().Error(),
			Advice: "current keys are not affected: move this segment out of the history, which then starts after it, and check again",
		})
	} else if err != nil {
		r.Notes = append(r.Notes, "the history was not checked completely: "+err.Error())
	}
}

var checkFormats = map[string]func(io.Writer, place, *check.Report) error{
	"simple": printCheck,
	"json": func(w io.Writer, _ place, r *check.Report) error {
		encoder := json.NewEncoder(w)
		encoder.SetEscapeHTML(false)
		return encoder.Encode(r)
	},
}

func printCheck(w io.Writer, at place, r *check.Report) error {
	if err := printFindings(w, r); err != nil {
		return err
	}
	var out []byte
	for _, note := range r.Notes {
		out = fmt.Appendf(out, "note: %s\n", note)
	}
	out = append(out, summary(at, r)...)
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
