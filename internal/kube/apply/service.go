package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// allocation is an address or port that the API server had chosen for a Service.
type allocation struct {
	path     string         // as in the API server's errors
	names    []string       // of its fields
	from, to map[string]any // the parts of the stored object and of the manifest that have them
	managed  []string       // the path to them in an entry of managedFields
}

// allocations returns those that the manifest lacks.
func (o *Object) allocations() (all []allocation) {
	if !o.is("Service") {
		return nil
	}
	add := func(path string, from, to any, managed []string, names ...string) {
		if nested.Map(from)[names[0]] != nil && nested.Map(to)[names[0]] == nil {
			all = append(all, allocation{path + names[0], names, nested.Map(from), nested.Map(to), append([]string{"fieldsV1", "f:spec"}, managed...)})
		}
	}
	from, to := o.Stored["spec"], o.Manifest["spec"]
	add("spec.", from, to, nil, "healthCheckNodePort") // first, because its refusal names no field
	add("spec.", from, to, nil, "clusterIP", "clusterIPs")
	for i, port := range nested.List(from, "ports") {
		key := fmt.Sprintf(`k:{"port":%d,"protocol":%q}`, nested.Get[int64](port, "port"), nested.String(port, "protocol"))
		add(fmt.Sprintf("spec.ports[%d].", i), port, nested.List(to, "ports")[i], []string{"f:ports", key}, "nodePort")
	}
	return all
}

// post sends a new object. A Service asks for its old allocations, and gives up each one that is refused.
func (r *restorer) post(ctx context.Context, o *Object) (made map[string]any, refused []string, err error) {
	for wanted := o.allocations(); ; {
		for _, a := range wanted {
			for _, name := range a.names {
				a.to[name] = a.from[name]
			}
		}
		made, err = r.Write(ctx, http.MethodPost, o.resource.path(o.namespace(), ""), o.body())
		for _, a := range wanted {
			for _, name := range a.names {
				delete(a.to, name)
			}
		}
		status, ok := errors.AsType[*client.StatusError](err)
		// The API server reports a taken health check port as an internal error.
		if !ok || len(wanted) == 0 || status.Code >= http.StatusInternalServerError && wanted[0].path != "spec.healthCheckNodePort" {
			return made, refused, err
		}
		i := max(0, slices.IndexFunc(wanted, func(a allocation) bool { return strings.HasPrefix(status.Field, a.path) }))
		name := wanted[i].names[0]
		refused = append(refused, fmt.Sprint(name, " ", wanted[i].from[name]))
		wanted = slices.Delete(wanted, i, i+1)
	}
}

// disown removes the allocations from undelete's managed fields, or they would count as the author's choice from now on.
func (r *restorer) disown(ctx context.Context, o *Object) error {
	_, err := r.update(ctx, o, "", func() (patch map[string]any) {
		entries := model.Entries(o.current)
		own := entryID{FieldManager, "Update"}.in(entries)
		for _, a := range o.allocations() {
			for _, name := range a.names {
				if own >= 0 && nested.Map(entries[own], a.managed...)["f:"+name] != nil {
					delete(nested.Map(entries[own], a.managed...), "f:"+name)
					patch = model.OnlyEntries(entries)
				}
			}
		}
		return patch
	})
	if client.Code(err) == http.StatusForbidden { // the Service works anyway
		return nil
	}
	return err
}
