package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// catalog has the backups of both kinds at some locations.
type catalog struct {
	locations []string
	log       *continuous.Backup // nil if there is none
	logAt     string
	files     map[inventory.Snapshot]string // paths or URLs
	eligible  []inventory.Snapshot          // all but those of restore drills
}

// findBackups returns, even with an error, all that it has found.
func findBackups(ctx context.Context, cmd *cobra.Command, locations ...string) (c catalog, err error) {
	c.locations = slices.Compact(slices.DeleteFunc(locations, func(l string) bool { return l == "" }))
	c.files = map[inventory.Snapshot]string{}
	for _, location := range c.locations {
		found, findErr := cli.FindBackups(ctx, cmd, location)
		if err = errors.Join(err, findErr); c.log == nil {
			c.log, c.logAt = found.Continuous, location
		}
		c.eligible = append(c.eligible, found.WithoutDrills().Snapshots...)
		slices.SortFunc(c.eligible, inventory.ByRevision)
		for _, s := range found.Snapshots {
			c.files[s] = strings.TrimSuffix(location, "/") + "/" + found.File(s)
		}
	}
	return c, err
}

// backups is findBackups at the server's own locations.
func (s *serverSettings) backups(ctx context.Context, cmd *cobra.Command) (catalog, error) {
	b := s.Config.Server.Backup
	if dir := s.data.Directory(); b.Dir == "" && dir != "" {
		b.Dir = filepath.Join(cmp.Or(s.Config.Server.DataDir, dir), layout.Snapshots)
	}
	c, err := findBackups(ctx, cmd, b.Continuous, b.Dir)
	if err == nil && b.Continuous != "" && c.log == nil { // a snapshot may be much older
		err = fmt.Errorf("%s has no continuous backup: check the location, and mount it if it is a volume", b.Continuous)
	}
	return c, err
}

func (c catalog) snapshots() []inventory.Snapshot {
	return slices.SortedFunc(maps.Keys(c.files), inventory.ByRevision)
}

func (c catalog) empty() bool { return c.log == nil && len(c.files) == 0 }

func (c catalog) errEmpty() error {
	return fmt.Errorf("found no backup in %s: check the location, and mount it if it is a volume. Or name a snapshot file, a directory or an s3:// URL. "+
		"Only scheduled snapshots are found automatically, and a new server takes its first after a minute",
		cmp.Or(strings.Join(c.locations, " or "), "the server's settings"))
}

func newList(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [LOCATION]",
		Aliases: []string{"ls"},
		Short:   "List the snapshots, and the times that a continuous backup can restore",
		Long:    listHelp,
		Example: "  keelson snapshot list\n  keelson snapshot list s3://backups/site-17",
		Args:    optionalFile(environ),
	}
	s := addServerSettings(cmd)
	cmd.RunE = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		var c catalog
		switch err = s.load(cmd, environ); {
		case len(args) > 0: // it needs no settings
			c, err = findBackups(s.WithS3(ctx), cmd, args[0])
		case err == nil:
			c, err = s.backups(s.WithS3(ctx), cmd)
		}
		switch {
		case len(c.locations) == 0 && s.data.Kind == cli.KindNone:
			return cmp.Or(err, errNoSettings)
		case c.empty():
			return cmp.Or(err, c.errEmpty())
		}
		return errors.Join(err, c.print(ctx, cmd))
	})
	return cmd
}

func (c catalog) print(ctx context.Context, cmd *cobra.Command) (err error) {
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tTIME\tREVISION\tSOURCE")
	for _, s := range c.snapshots() {
		fmt.Fprintf(table, "snapshot\t%s\t%d\t%s\n", moment(s.Time), s.Revision, c.files[s])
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
			fmt.Fprintf(table, "continuous\t%s to %s\t%d to %d\t%s --timeline=%d\n",
				moment(t.Oldest.Time), moment(t.Newest.Time), t.Oldest.Revision, t.Newest.Revision, c.logAt, t.Number)
		}
	}
	return errors.Join(err, table.Flush())
}

// moment prints a time in a form that --at accepts.
func moment(t time.Time) string { return t.Local().Format(time.RFC3339) }
