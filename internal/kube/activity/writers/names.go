package writers

import (
	"cmp"
	"strings"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
)

const unknown = "unknown"

// Names selects changes by the names of field managers and users. "unknown" selects those with neither,
// such as deletions, and "kubectl" each of its commands.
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

// MatchWrite is Match for a change whose user may be known.
func (n Names) MatchWrite(user audit.User, managers []string) bool {
	return n.Match(append(user.Names(), managers...)...)
}

// WithUser is Text for a change whose user may be known.
func WithUser(user audit.User, managers []string) string {
	switch name := printable.Line(user.String()); {
	case name == "":
		return Text(managers)
	case len(managers) == 0:
		return name
	default:
		return name + " (" + Text(managers) + ")"
	}
}
