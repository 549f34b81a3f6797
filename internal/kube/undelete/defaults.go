package undelete

import (
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// defaultMarks has, by kind, the annotations that make a class the default.
var defaultMarks = map[string][]string{
	"StorageClass": {"storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"},
	"IngressClass": {"ingressclass.kubernetes.io/is-default-class"},
}

func isDefault(o object.Object) bool {
	return slices.ContainsFunc(defaultMarks[manifest.BuiltinKind(o)], func(mark string) bool {
		return nested.String(o.Fields, "metadata", "annotations", mark) == "true"
	})
}

// yieldDefault keeps a restored class from replacing the current default. Of several defaults, Kubernetes uses the one created last.
func (p *planner) yieldDefault(ctx context.Context, c *candidate, e *query.Entry, made object.Object) {
	if !isDefault(made) {
		return
	}
	why := p.otherDefault(ctx, c)
	if why == "" {
		return
	}
	marks := defaultMarks[made.Kind()]
	for _, mark := range marks {
		delete(nested.Map(made.Fields, "metadata", "annotations"), mark)
	}
	p.warnf("%s does not return as the default, because %s; to make it the default, run kubectl annotate %s %s=true",
		e.FullTitle(), why, e.Arguments(), marks[0])
}

// otherDefault says which other class may be the default once the plan has been applied, or returns "".
func (p *planner) otherDefault(ctx context.Context, c *candidate) (why string) {
	if !p.InUse && len(p.Chosen) == 0 {
		return "a backup does not show whether another class is the default now"
	}
	err := p.Live(ctx, past.Selection{Ranges: p.under(c.resource.Prefix + "/")}, 0, func(v *past.Version) error {
		if e := p.Peek(v); e.Key != c.key && !slices.Contains(p.Changing, e.Key) && isDefault(e.Object) {
			why = e.FullTitle() + " is the default now"
		}
		return nil
	})
	if err != nil {
		return "the other classes cannot be read: " + escape(err.Error())
	}
	return why
}
