package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
)

func newList(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [LOCATION]",
		Aliases: []string{"ls"},
		Short:   "List the snapshots, and the times that a continuous backup can restore",
		Long:    listHelp,
		Example: "  keelson snapshot list\n  keelson snapshot list s3://backups/site-17\n  keelson snapshot list s3://backups --recursive",
		Args:    optionalFile(environ),
	}
	var sites fleetView
	sites.addFlags(cmd)
	s := addServerSettings(cmd)
	cmd.RunE = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		if err := sites.check(cmd, args); err != nil {
			return err
		}
		var c catalog
		switch err = s.load(cli.HostOf(cmd.Context()), cmd, environ); {
		case sites.recursive:
			return sites.run(s.WithS3(ctx), cmd, args[0])
		case len(args) > 0: // it needs no settings
			c, err = findBackups(s.WithS3(ctx), cmd, args[0])
		case err == nil:
			c, err = s.backups(s.WithS3(ctx), cmd)
		}
		switch {
		case len(c.locations) == 0 && s.data.Kind == cli.KindNone:
			return cmp.Or(err, errNoSettings)
		case c.IsEmpty() && len(args) > 0:
			return cmp.Or(err, advice.Hint(c.errEmpty(), ". To search subdirectories, add --recursive"))
		case c.IsEmpty():
			return cmp.Or(err, c.errEmpty())
		}
		rows, listErr := c.rows(ctx)
		if sites.output == "json" {
			return errors.Join(err, listErr, cli.PrintJSON(cmd, rows))
		}
		return errors.Join(err, listErr, printBackups(cmd, rows))
	})
	return cmd
}

// backupRow is a snapshot, or a timeline of a continuous backup with its newest state.
type backupRow struct {
	Kind     string    `json:"kind"`
	Time     time.Time `json:"time"`
	Revision int64     `json:"revision"`
	Source   string    `json:"source"`
	Origin   string    `json:"origin"`

	Timeline       int64     `json:"timeline,omitempty"`
	OldestTime     time.Time `json:"oldestTime,omitzero"`
	OldestRevision int64     `json:"oldestRevision,omitempty"`
}

func (c catalog) rows(ctx context.Context) (rows []backupRow, err error) {
	rows = []backupRow{}
	for _, s := range c.Inventory.Snapshots {
		rows = append(rows, backupRow{Kind: "snapshot", Time: s.Time, Revision: s.Revision, Source: c.Files[s], Origin: c.Of(s.ID).Origin()})
	}
	var timelines []continuous.Timeline
	if c.Log != nil {
		timelines, err = c.Log.Status(ctx)
	}
	for _, t := range timelines {
		if t.Problem != "" {
			err = errors.Join(err, fmt.Errorf("timeline %d: %s", t.Number, t.Problem))
		}
		if t.Restorable() {
			rows = append(rows, backupRow{
				Kind: "continuous", Time: t.Newest.Time, Revision: t.Newest.Revision, Source: c.LogAt, Origin: c.Of(t.Series()).Origin(),
				Timeline: t.Number, OldestTime: t.Oldest.Time, OldestRevision: t.Oldest.Revision,
			})
		}
	}
	return rows, err
}

func printBackups(cmd *cobra.Command, rows []backupRow) error {
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tTIME\tREVISION\tSOURCE\tORIGIN")
	for _, r := range rows {
		if r.Timeline == 0 {
			fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%s\n", r.Kind, moment(r.Time), r.Revision, r.Source, r.Origin)
		} else {
			fmt.Fprintf(table, "%s\t%s to %s\t%d to %d\t%s --timeline=%d\t%s\n",
				r.Kind, moment(r.OldestTime), moment(r.Time), r.OldestRevision, r.Revision, r.Source, r.Timeline, r.Origin)
		}
	}
	return table.Flush()
}
