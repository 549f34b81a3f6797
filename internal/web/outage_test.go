package web

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestHealthDuringOutage(t *testing.T) {
	var health atomic.Pointer[Health]
	b := open(t, &store{}, Options{Live: true, Health: &health}).enter()
	for _, tt := range []struct {
		lost   *string
		report Health
		shown  bool
	}{
		{nil, Health{Well: true, Verdict: "All is well."}, true},
		{new("it is down"), Health{Well: true, Verdict: "All is well."}, false},
		{new("it is down"), Health{Verdict: "1 problem found."}, true},
	} {
		b.page.watchErr.Store(tt.lost)
		health.Store(&tt.report)
		if _, page := b.get("/", nil); strings.Contains(page, tt.report.Verdict) != tt.shown {
			t.Errorf("outage %t: want %q shown: %t, got\n%s", tt.lost != nil, tt.report.Verdict, tt.shown, page)
		}
		if _, page := b.get("/", nil); strings.Contains(page, ">live<") != (tt.lost == nil) {
			t.Errorf("outage %t: the footer is wrong:\n%s", tt.lost != nil, page)
		}
	}
}

func TestTerminatingNamespaceHasTime(t *testing.T) {
	namespace := Write{Item: Item{Key: "/registry/namespaces/shop", Resource: "namespaces", Kind: "namespace", Name: "shop"}, Revision: 3}
	namespace.Terminating, namespace.DeletionBegan = true, time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	gone := write("shop", "web", 4)
	gone.Deleted = true
	b := open(t, &store{writes: []Write{namespace, write("shop", "web", 2), gone}}, Options{}).enter()
	if _, page := b.get("/changes?deleted", nil); !strings.Contains(page, "deletion in progress") || !strings.Contains(page, "2020-01-02") {
		t.Errorf("no time:\n%s", page)
	}
	if _, page := b.get("/changes?deleted", nil); !strings.Contains(page, `revision=3">list its contents`) {
		t.Errorf("the link to the contents does not select this deletion:\n%s", page)
	}
}
