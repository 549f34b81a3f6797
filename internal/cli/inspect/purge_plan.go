package inspect

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/kube/objects"
)

func printPurgePlan(cmd *cobra.Command, plan *objects.PurgePlan, report *health.Report, hint string) {
	for _, name := range plan.Unknown {
		cli.Warnf(cmd, "no version of %s is visible, so only remains in files can be erased: check the name%s", escape(name), hint)
	}
	for _, title := range slices.Sorted(maps.Keys(plan.Objects)) {
		o, rest := plan.Objects[title], "it is deleted, and cannot be undeleted afterwards"
		if o.Exists {
			rest = "the current version stays"
		}
		cli.Printf(cmd, "purge  %s: %s; %s", title, objects.Count(o.Past, "past version", "past versions"), rest)
	}
	cli.Printf(cmd, "\nA purge compacts the store. Copies that restores have set aside lose the selected objects, unless they have the current version.")
	cli.Printf(cmd, "That includes objects that exist ONLY in such a copy, which are not listed here.")
	if via := report.Node(report.Via); via != nil && via.Archive == nil {
		cli.Printf(cmd, "The history is off, so the compaction also removes the past versions of all other objects.")
	}
	cli.Printf(cmd, "The values can remain in:")
	for _, place := range report.BeyondPurge() {
		cli.Printf(cmd, "  - %s", escape(place))
	}
	cli.Printf(cmd, "")
}
