package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"text/tabwriter"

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
		switch err = s.load(cmd, environ); {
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
		case c.empty() && len(args) > 0:
			return cmp.Or(err, advice.Hint(c.errEmpty(), ". To search subdirectories, add --recursive"))
		case c.empty():
			return cmp.Or(err, c.errEmpty())
		}
		return errors.Join(err, c.print(ctx, cmd))
	})
	return cmd
}

func (c catalog) print(ctx context.Context, cmd *cobra.Command) (err error) {
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tTIME\tREVISION\tSOURCE\tORIGIN")
	for _, s := range c.Inventory.Snapshots {
		fmt.Fprintf(table, "snapshot\t%s\t%d\t%s\t%s\n", moment(s.Time), s.Revision, c.files[s], c.Of(s.ID).Origin())
	}
	var timelines []continuous.Timeline
	if c.log != nil {
		timelines, err = c.log.Status(ctx)
	}
	for _, t := range timelines {
		if t.Problem != "" {
			err = errors.Join(err, fmt.Errorf("timeline %d: %s", t.Number, t.Problem))
		}
		if t.Restorable() {
			fmt.Fprintf(table, "continuous\t%s to %s\t%d to %d\t%s --timeline=%d\t%s\n",
				moment(t.Oldest.Time), moment(t.Newest.Time), t.Oldest.Revision, t.Newest.Revision, c.logAt, t.Number, c.Of(t.Series()).Origin())
		}
	}
	return errors.Join(err, table.Flush())
}
