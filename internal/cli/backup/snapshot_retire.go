package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/fleet"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

const retireHelp = `Retire deletes the backups of a site that no longer exists, so that keelson snapshot list
--recursive stops reporting it. It also takes an earlier ID of a site, such as that of a
replaced machine. It shows its plan and asks. The deletion cannot be undone.

LOCATION may be a whole bucket. The list shows each site's ID, and so do snapshots' names.`

// retireCommand is keelson snapshot retire.
type retireCommand struct{ dryRun, yes, force bool }

func newRetire(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "retire LOCATION ID...",
		Short:   "Delete the backups of a site or machine that no longer exists",
		Long:    retireHelp,
		Example: "  keelson snapshot list s3://backups --recursive\n  keelson snapshot retire s3://backups 3e643b23110e66d4",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return config.Usagef("name a location and an ID, which keelson snapshot list LOCATION --recursive shows: %s", cmd.UseLine())
			}
			return optionalFile(environ)(cmd, args[:1])
		},
	}
	var r retireCommand
	f := cmd.Flags()
	f.BoolVar(&r.dryRun, "dry-run", false, "show the plan, but delete nothing")
	f.BoolVarP(&r.yes, "yes", "y", false, "do not ask")
	f.BoolVar(&r.force, "force", false, "also retire a site that is not overdue yet")
	s := addServerSettings(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		_ = s.load(cli.HostOf(cmd.Context()), cmd, environ) // the settings only help to reach a bucket
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		return r.run(s.WithS3(ctx), cmd, args[0], args[1:])
	}
	return cmd
}

func (r *retireCommand) run(ctx context.Context, cmd *cobra.Command, location string, ids []string) error {
	root, err := cli.OpenStore(ctx, strings.TrimPrefix(location, "file://"))
	if err != nil {
		return err
	}
	for i, id := range ids {
		ids[i] = strings.ToLower(strings.TrimSpace(id))
	}
	wait := waiting.For(ctx, "the listing: it is long, or its storage is slow")
	plans, err := fleet.PlanRetirement(ctx, root, ids, time.Now())
	wait.End()
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	for _, p := range plans {
		printRetirement(cmd, p)
	}
	switch {
	case !r.force && slices.ContainsFunc(plans, func(p fleet.Retirement) bool { return p.InUse }):
		return errors.New("nothing was changed: these are the current backups of a site that is not overdue. If it has stopped for good, add --force")
	case r.dryRun:
		cli.Printf(cmd, "This was a dry run, so nothing was changed.")
		return nil
	case !r.yes:
		if err := confirm(ctx, cmd, "Delete these backups for good?"); err != nil {
			return err
		}
	}
	defer waiting.For(ctx, "the deletion: there are many files, or their storage is slow").End()
	for _, p := range plans {
		if err := p.Run(ctx, root); err != nil {
			return fmt.Errorf("%s is not fully retired: %w", p.ID, err)
		}
		cli.Printf(cmd, "Retired %s.", p.ID)
	}
	return nil
}

func printRetirement(cmd *cobra.Command, p fleet.Retirement) {
	say := func(label, text string) { cli.Printf(cmd, "%-10s %s", label+":", text) }
	backups := english.Plural(p.Snapshots, "snapshot", "")
	if p.Continuous {
		backups += " and the continuous backup"
	}
	say("ID", p.ID)
	say("Origin", p.Origin)
	say("Newest", ago(p.Newest))
	say("Deletes", backups+" in "+strings.Join(p.Locations, ", "))
	for _, r := range p.Remaining {
		say("Keeps", fmt.Sprintf("the backups of %s, which the data came from: %s", r.Series, r.Origin()))
	}
	cli.Printf(cmd, "")
}
