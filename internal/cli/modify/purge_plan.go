package modify

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/kube/query"
)

func printPurgePlan(cmd *cobra.Command, plan *query.PurgePlan, report *health.Report) {
	for _, name := range plan.Unreadable {
		cli.Warnf(cmd, "you may not read %s, so its name cannot be checked", escape(name))
	}
	for _, name := range plan.Unknown {
		cli.Printf(cmd, "purge  %s: not found; only its remains in files and copies are erased", escape(name))
	}
	for _, title := range slices.Sorted(maps.Keys(plan.Objects)) {
		o, rest := plan.Objects[title], "it is deleted, and cannot be undeleted afterwards"
		if o.Exists {
			rest = "the current version stays"
		}
		cli.Printf(cmd, "purge  %s: %s; %s", title, query.Count(o.Past, "past version", "past versions"), rest)
	}
	cli.Printf(cmd, "\nA purge compacts the store. In the copies that restores have set aside, these objects get their current state.")
	if via := report.Node(report.Via); via != nil && via.Archive == nil {
		cli.Printf(cmd, "The history is off, so the compaction also removes the past versions of all other objects.")
	}
	cli.Printf(cmd, "The values can remain in:")
	for _, place := range report.BeyondPurge() {
		cli.Printf(cmd, "  - %s", escape(place))
	}
	cli.Printf(cmd, "")
}
