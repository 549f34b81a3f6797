package apply

import (
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/object"
)

// settings returns a ConfigMap in which a manager holds data.mode, and kubectl the entry that is outside the goals.
func settings(t *testing.T, uid, manager, data string) map[string]any {
	const entry = `{"manager":%q,"fieldsV1":{"f:data":{"f:%s":{}}}}`
	managers := fmt.Sprintf(entry, manager, "mode") + "," + fmt.Sprintf(entry, "kubectl-create", "other")
	return parse(t, fmt.Sprintf(`{"kind":"ConfigMap","metadata":{"uid":%q,"managedFields":[%s]},"data":{%s}}`, uid, managers, data))
}

// TestLaterChanges has a row for each writer and value that can follow a revert from bad to good.
func TestLaterChanges(t *testing.T) {
	const good, bad, third = `"mode":"good"`, `"mode":"bad"`, `"mode":"third"`
	for _, tt := range []struct {
		manager, data, want string
		stays               bool
	}{
		{"kubectl-edit", good + `,"other":"changed"`, "", false},
		{"db-operator", bad, "changed back by db-operator: data.mode", false},
		{"db-operator", third, "changed by db-operator: data.mode", false},
		{"kubectl-edit", bad, "changed back by kubectl-edit: data.mode", true},
		{"kustomize-controller", bad, "changed back by kustomize-controller: data.mode", true},
		{"ci", bad, "changed back by ci: data.mode", false},
		{"ci", third, "changed by ci: data.mode", true},
		{"reactor", third, "changed by reactor: data.mode", false},
		{"db-operator", "", "changed by an unknown writer: data.mode", true},
	} {
		g := &Goal{Type: object.Resource{Kind: "ConfigMap"}, Reactors: []string{"reactor"}}
		g.Revert(settings(t, "a", "helm", bad), settings(t, "a", "helm", good))
		if d := g.compare(g.before); d != nil {
			t.Fatalf("the confirmed version counts as a later change: %v", d)
		}
		g.last = g.want
		var got Difference
		if d := g.compare(settings(t, "a", tt.manager, tt.data)); d != nil {
			got = *d
		}
		if got != (Difference{tt.want, tt.stays}) {
			t.Errorf("%+v: got %+v", tt, got)
		}
	}
}

func TestGoalsOfWholeObjects(t *testing.T) {
	old := settings(t, "a", "helm", "")
	kept, optional, removed := &Goal{}, &Goal{Optional: true}, &Goal{Type: object.Resource{Kind: "ConfigMap"}}
	kept.Revert(old, old)
	optional.Revert(old, old)
	removed.Remove(old, nil)
	byOperator := parse(t, `{"metadata":{"uid":"b","managedFields":[{"manager":"db-operator"}]}}`)
	for name, tt := range map[string]struct {
		goal    *Goal
		current map[string]any
		want    Difference
	}{
		"deleted":                {kept, nil, Difference{"deleted by an unknown writer", true}},
		"a new object may go":    {optional, nil, Difference{}},
		"still being deleted":    {removed, parse(t, `{"metadata":{"uid":"a","deletionTimestamp":"now"}}`), Difference{}},
		"created by an operator": {removed, byOperator, Difference{"created again by db-operator", false}},
		"and edited by a person": {removed, settings(t, "b", "db-operator", ""), Difference{"created again by db-operator,kubectl-create", true}},
		"created by nobody":      {removed, parse(t, `{"metadata":{"uid":"b"}}`), Difference{"created again by an unknown writer", true}},
	} {
		var got Difference
		if d := tt.goal.compare(tt.current); d != nil {
			got = *d
		}
		if got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
