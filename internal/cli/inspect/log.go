package inspect

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/config"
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
--no-status leaves them out.

Events and leases appear only if you name them.`

const logExamples = `  keelson log deploy/web -n shop
  keelson log deploy/web -n shop --no-status
  keelson log -n shop --since=10m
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
	flags := source.AddObjectFlags(cmd, environ)
	format := cmd.Flags().StringP("output", "o", "", "`format`: wide to print all fields, or json to print one line of JSON per version")
	noStatus := cmd.Flags().Bool("no-status", false, "omit changes to status")
	cmd.Flags().StringVar(&flags.Since, "since", "", "omit changes before this `time`: "+cli.TimeFormats)
	cmd.RunE = retrying(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		write, ok := logFormats[*format]
		if !ok {
			return config.Usagef("--output %s: use wide or json", *format)
		}
		since, err := flags.SinceTime()
		if err != nil {
			return err
		}
		all, err := flags.Open(ctx, true)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(all.Explain(ctx, err), all.Close()) }()
		what, err := all.Targets(ctx, args)
		if err != nil {
			return err
		}
		selection, parts, printed := what.Selection(), 0, 0
		selection.Since = since
		stored, err := all.Log(ctx, selection, !*noStatus, func(lines []*objects.LogLine) error {
			parts++
			printed += len(lines)
			return write(cmd.OutOrStdout(), lines, parts == 1)
		})
		if parts > 0 && errors.Is(err, rpctypes.ErrCompacted) { // starting over would repeat lines
			return errors.New("the start of the history expired while it was read, so the output is incomplete: try again, or use --since")
		} else if err != nil {
			return err
		}
		warnUnmatched(cmd, all)
		newest, compacted := all.Revisions()
		if !stored {
			return objects.ErrNotStored.Errorf("no versions found in revisions %d to %d of %s%s", compacted, newest, all.Location, namespaceHint(cmd, what))
		}
		if hint := namespaceHint(cmd, what); printed == 0 && hint != "" {
			cli.Notef(cmd, "no changes found since that time%s", hint)
		}
		if compacted > 0 && (!all.Continuous || flags.Since == "" && !cmd.Flags().Changed("timeline") && compacted > 1) {
			cli.Notef(cmd, "older versions than revision %d are compacted; a backup may have them (--from)", compacted)
		}
		return nil
	})
	return cmd
}

var logFormats = map[string]func(w io.Writer, lines []*objects.LogLine, header bool) error{
	"":     func(w io.Writer, lines []*objects.LogLine, header bool) error { return printLog(w, lines, header, 3) },
	"wide": func(w io.Writer, lines []*objects.LogLine, header bool) error { return printLog(w, lines, header, 0) },
	"json": func(w io.Writer, lines []*objects.LogLine, _ bool) error {
		for _, line := range lines {
			text, err := json.Marshal(line)
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintln(w, escape(string(text))); err != nil {
				return err
			}
		}
		return nil
	},
}

// printLog prints at most this many fields of a change; 0 means all.
func printLog(w io.Writer, lines []*objects.LogLine, header bool, most int) error {
	buffer := bufio.NewWriter(w)
	out := newColumns(buffer)
	if header {
		fmt.Fprintln(out, "REVISION\tTIME\tBY\tOBJECT\tCHANGE")
	}
	for _, line := range lines {
		fmt.Fprintln(out, strings.Join(line.Cells(most), "\t"))
	}
	return errors.Join(out.Flush(), buffer.Flush())
}
