package inspect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/undo"
)

// leftHeadings explain what a plan leaves, and how to include it.
var leftHeadings = []struct {
	reason undo.Reason
	text   string
}{
	{undo.Controlled, "Left to controllers (--include=controlled overrides this):"},
	{undo.Owners, "Left, because undo does not change the owners of an object:"},
	{undo.Finalizers, "Left, because a controller may have to clean up (--include=finalizers overrides this):"},
	{undo.Jobs, "Left, because they would run again (--include=jobs overrides this):"},
	{undo.Unattributed, "Left, because Kubernetes has not recorded their writer (add unknown to --by to include them):"},
	{undo.Data, "Left to protect data (--include=data overrides this):"},
}

// maxControlled limits the list of what is left to controllers.
const maxControlled = 15

// planText formats a plan for the terminal and the web UI.
func planText(plan *undo.Plan, revision int64) string {
	var b strings.Builder
	if len(plan.Steps) > 0 {
		fmt.Fprintf(&b, "Back to revision %d:\n", revision)
	} else if len(plan.Problems) == 0 {
		fmt.Fprintf(&b, "Nothing to undo since revision %d.\n", revision)
	}
	for _, s := range plan.Steps {
		fmt.Fprintf(&b, "  %-8s  %s\n", s.Action, s.Title)
		for _, line := range s.Diff {
			fmt.Fprintf(&b, "              %s\n", line)
		}
		for _, note := range s.Notes {
			fmt.Fprintf(&b, "              ! %s\n", note)
		}
	}
	list := func(heading string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "%s\n  %s\n", heading, strings.Join(lines, "\n  "))
		}
	}
	for _, h := range leftHeadings {
		lines := plan.Left[h.reason]
		if h.reason == undo.Controlled && len(lines) > maxControlled {
			lines = append(slices.Clone(lines[:maxControlled]), fmt.Sprintf("… %d more", len(lines)-maxControlled))
		}
		list(h.text, lines)
	}
	list("Warnings:", plan.Warnings)
	list("Cannot be taken back:", plan.Problems)
	return b.String()
}
