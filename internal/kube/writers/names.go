package writers

import (
	"cmp"
	"strings"

	"github.com/keelson-io/keelson/pkg/printable"
)

const unknown = "unknown"

// Names selects changes by the names of field managers. "unknown" selects those without one,
// such as all deletions, and "kubectl" each of its commands.
type Names []string

// Match reports whether a change with these managers is selected.
func (n Names) Match(managers ...string) bool {
	if len(managers) == 0 {
		managers = []string{unknown}
	}
	for _, name := range n {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}
		for _, manager := range managers {
			// Helm writes its objects as helm, and the records of its releases as Helm.
			if strings.EqualFold(name, manager) || strings.EqualFold(name, "kubectl") && strings.HasPrefix(manager, "kubectl-") {
				return true
			}
		}
	}
	return false
}

// Text names the managers of a change.
func Text(managers []string) string {
	return printable.Line(cmp.Or(strings.Join(managers, ","), unknown))
}
