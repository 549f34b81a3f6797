package decide_test

import (
	"reflect"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestInsist checks the commands for objects that were changed back. Those of a selective undo return to its own writes.
func TestInsist(t *testing.T) {
	h := newHistory(t)
	h.do("kubectl", "cm/a,cm/b,cm/lasting data: {m: good}")
	h.do("moment", "")
	h.do("kubectl", "cm/a,cm/b,cm/lasting data: {m: bad}")
	for args, revision := range map[string]int64{"": 0, "by=kubectl": 99} {
		plan, err := h.plan(args)
		testaid.Must(t, err)
		for _, s := range plan.Steps {
			plan.Traces = append(plan.Traces, apply.Trace{Title: s.Title, Fields: parse(t, "metadata: {resourceVersion: '99'}")})
		}
		want := []decide.Command{{
			Objects: []string{"configmap/a", "configmap/b"}, Namespace: "shop",
			Include: decide.Controlled, Unbounded: true, Revision: revision,
		}}
		if got := plan.Insist([]string{"configmap/a -n shop", "configmap/b -n shop"}); !reflect.DeepEqual(got, want) {
			t.Errorf("undo %s: got %+v, want %+v", args, got, want)
		}
	}
}
