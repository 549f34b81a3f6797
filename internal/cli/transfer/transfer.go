// Package transfer implements the commands that copy or compare data: import, export, verify and tenant.
package transfer

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newImport(environ), newExport(environ), newVerify(environ), newTenant(environ)}
}

// warnIfNodeData warns if a migration reads the data directory of a cluster node: only the
// cluster knows whether the node had all writes.
func warnIfNodeData(cmd *cobra.Command, from cli.Location) {
	if from.Kind != cli.KindData || from.Directory() == "" || !registry.IsNode(from.Directory()) {
		return
	}
	if len(registry.Members(from.Directory())) != 1 || layout.Inspect(from.Directory()).Removed {
		cli.Warnf(cmd, "%s belongs to a cluster node, so it may be stale: it lacks any writes that the other members accepted without it; if the cluster still runs, use its address instead", from)
	}
}

// dryRun reads everything and prints how much it is. sink writes nothing, and is nil for an export.
func dryRun(ctx context.Context, cmd *cobra.Command, from cli.Location, src snapshot.Source, sink snapshot.Sink) error {
	count, err := copying.Copy(ctx, cmd, src, sink, "reading")
	if err == nil {
		cli.Printf(cmd, "nothing was written; %s contains revision %d, compacted %d, %s",
			from, count.State.Revision, count.State.Compacted, count)
		if sink != nil {
			copying.WarnOfQuota(cmd, count, 0)
		}
	}
	return err
}

func printCopied(cmd *cobra.Command, from cli.Location, count *copying.Tally) {
	cli.Printf(cmd, "copied everything from %s: revision %d, compacted %d, %s", from, count.State.Revision, count.State.Compacted, count)
}

// copyFlags say where data comes from and where it goes.
type copyFlags struct {
	from, to      string
	dryRun, force bool
}

func addCopyFlags(cmd *cobra.Command, force string) *copyFlags {
	b := &copyFlags{}
	cmd.Flags().StringVar(&b.from, "from", "", "the `source` to read from, or KEELSON_FROM")
	cli.AddAlias(cmd.Flags(), "endpoints", "from")
	cmd.Flags().StringVar(&b.to, "to", "", "the `destination` to write to, or KEELSON_TO")
	cmd.Flags().BoolVar(&b.dryRun, "dry-run", false, "read and check everything, print the totals, and write nothing; --to is also checked if given, and the exit code is 1 if it would be refused; a database's privileges and missing tables are not checked")
	cmd.Flags().BoolVar(&b.force, "force", false, force)
	return b
}

// runE returns the RunE of import or export, which calls run with the source and the
// destination. A dry run may have no destination.
func (b *copyFlags) runE(environ []string, access *cli.AccessFlags, run func(ctx context.Context, from, to cli.Location) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		if err := access.Complete(cmd, environ); err != nil {
			return err
		}
		from, err := flagLocation(cmd, "from", b.from, environ)
		if err != nil {
			return err
		}
		var to cli.Location
		if !b.dryRun || b.to != "" || cli.LookupEnviron(environ, config.EnvPrefix+"TO") != "" {
			if to, err = flagLocation(cmd, "to", b.to, environ); err != nil {
				return err
			}
		}
		// Servers may write while the data is read, and the copy would then replace those writes.
		if from.Kind == cli.KindData && to.Kind == cli.KindData && from.String() == to.String() {
			return config.Usagef("--from and --to are both %s: specify another destination", from)
		}
		warnIfNodeData(cmd, from)
		return run(ctx, from, to)
	}
}

// flagLocation returns the place that a flag or its variable names.
func flagLocation(cmd *cobra.Command, flag, text string, environ []string) (cli.Location, error) {
	variable := config.EnvPrefix + strings.ToUpper(flag)
	switch {
	case text != "":
		cli.WarnIfPassword(cmd, text, variable)
	case cli.LookupEnviron(environ, variable) != "":
		text = cli.LookupEnviron(environ, variable)
	default:
		return cli.Location{}, config.Usagef("--%s is missing: specify a location; %s --help lists the supported types", flag, cmd.CommandPath())
	}
	if flag == "from" {
		return cli.ParseSource(text)
	}
	return cli.ParseLocation(text)
}
