package apply

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// onlyNames reports whether metadata has nothing but a name and a namespace.
func onlyNames(metadata map[string]any) bool {
	for field := range metadata {
		if field != "name" && field != "namespace" {
			return false
		}
	}
	return true
}

// blank reports whether creating the object sets nothing but metadata. A ClusterRole without
// rules, for example, has "rules: null".
func (o *Object) blank() bool {
	for field, value := range o.Manifest {
		ignored := field == "apiVersion" || field == "kind" || field == "metadata" || field == "status" && o.resource.status
		if !ignored && !isEmpty(value) {
			return false
		}
	}
	return true
}

// HasStatus reports whether an object has a status. A definition may give it any type.
func HasStatus(fields map[string]any) bool {
	status, isMap := fields["status"].(map[string]any)
	return len(status) > 0 || !isMap && fields["status"] != nil
}

// body returns the request that creates the object. The API server stores a ControllerRevision's
// data as sent, and controllers compare its bytes with their own JSON, which escapes <, > and &.
func (o *Object) body() map[string]any {
	if !o.is("ControllerRevision") {
		return o.Manifest
	}
	body := maps.Clone(o.Manifest)
	if data, err := json.Marshal(body["data"]); err == nil { // otherwise sending it fails as well
		body["data"] = json.RawMessage(data)
	}
	return body
}

// resetGenerations marks all of a status as not yet observed. Generations restart at 1, and
// controllers may refuse to update a condition that seems newer than the object. With omit, it
// removes the generations that are 0.
func resetGenerations(status any, omit bool) {
	for _, item := range nested.List(status) {
		resetGenerations(item, omit)
	}
	fields := nested.Map(status)
	for _, value := range fields {
		resetGenerations(value, omit)
	}
	if nested.Get[int64](fields, "observedGeneration") != 0 {
		fields["observedGeneration"] = int64(0)
	}
	if omit && fields["observedGeneration"] == int64(0) {
		delete(fields, "observedGeneration")
	}
}

// lostFields returns the paths of a manifest's fields that the created object lacks. The API server
// sends no warning for fields behind a feature gate, or those that a CRD's storage version lacks.
func (o *Object) lostFields(made map[string]any) []string {
	sent := maps.Clone(o.Manifest)
	delete(sent, "metadata")
	if o.resource.status { // restoreStatus writes and checks it
		delete(sent, "status")
	}
	return lost("", sent, made)
}

func lost(path string, sent, got any) (paths []string) {
	if got == nil {
		if isEmpty(sent) { // the API server omits these
			return nil
		}
		return []string{strings.TrimPrefix(path, ".")}
	}
	for name, value := range nested.Map(sent) {
		paths = append(paths, lost(path+"."+name, value, nested.Map(got)[name])...)
	}
	for i, item := range nested.List(sent) {
		paths = append(paths, lostInItem(fmt.Sprintf("%s[%d]", path, i), item, nested.List(got), i)...)
	}
	return paths
}

// lostInItem compares an item with its closest namesake, because admission may insert others.
func lostInItem(path string, sent any, got []any, index int) []string {
	var fewest []string
	for i := range got {
		other := got[(index+i)%len(got)]
		if nested.String(other, "name") != nested.String(sent, "name") {
			continue
		}
		paths := lost(path, sent, other)
		if len(paths) == 0 {
			return nil
		}
		if fewest == nil || len(paths) < len(fewest) {
			fewest = paths
		}
	}
	return fewest
}

// isEmpty is false for false and 0: an API server stores those only where they differ from an
// absent field, as in hostUsers: false.
func isEmpty(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		return len(value) == 0
	case []any:
		return len(value) == 0
	}
	return value == nil || value == ""
}
