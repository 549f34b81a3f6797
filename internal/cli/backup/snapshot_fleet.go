package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/fleet"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health"
)

// fleetView is keelson snapshot list --recursive.
type fleetView struct {
	recursive      bool
	output, maxAge string
	limit          time.Duration // maxAge
}

func (v *fleetView) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVarP(&v.recursive, "recursive", "r", false, "print one line for each site below LOCATION")
	cli.AddOutput(cmd, &v.output)
	f.StringVar(&v.maxAge, "max-age", "", "with --recursive, the `age` from which a site's newest state is overdue, such as 6h or 8d (default: by its settings)")
}

func (v *fleetView) check(cmd *cobra.Command, args []string) (err error) {
	switch {
	case !v.recursive && cmd.Flags().Changed("max-age"):
		return config.Usagef("--max-age needs --recursive")
	case v.recursive && len(args) == 0:
		return config.Usagef("--recursive needs a location, such as s3://backups")
	case !cmd.Flags().Changed("max-age"):
		return nil
	}
	if v.limit, err = units.ParseDuration(v.maxAge); err != nil || v.limit <= 0 {
		return config.Usagef("--max-age: %q is not an age, such as 6h or 8d", v.maxAge)
	}
	return nil
}

func (v *fleetView) run(ctx context.Context, cmd *cobra.Command, location string) error {
	root, err := cli.OpenStore(ctx, strings.TrimPrefix(location, "file://"))
	if err != nil {
		return err
	}
	wait := waiting.For(ctx, "the listing: it is long, or its storage is slow")
	sites, err := fleet.Survey(ctx, root, v.limit, time.Now())
	wait.End()
	if len(sites) == 0 {
		return cmp.Or(err, fmt.Errorf("found no backup below %s", location))
	}
	failing := 0
	rows := [][]string{{"STATE", "NEWEST", "OLDEST", "ID", "LOCATION", "ORIGIN"}}
	for _, site := range sites {
		rows = append(rows, []string{string(site.State), ago(site.Newest), ago(site.Oldest), site.Series, strings.Join(site.Locations, ","), cmp.Or(site.Error, site.Origin)})
		if site.State != fleet.OK && site.State != fleet.Drill {
			failing++
		}
	}
	if failing > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %s overdue or unreadable", failing, english.Plural(len(sites), "site", "")))
	}
	if v.output == "json" {
		return errors.Join(err, cli.PrintJSON(cmd, sites))
	}
	_, writeErr := io.WriteString(cmd.OutOrStdout(), health.Table(rows))
	return errors.Join(err, writeErr)
}

func ago(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return humanize.Time(t)
}
