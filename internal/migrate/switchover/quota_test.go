package switchover

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestTakeQuota(t *testing.T) {
	for _, tt := range []struct {
		etcd   string
		size   int64
		chosen bool
		want   string // keelson's own is 200
		listed bool
	}{
		{size: 100},
		{etcd: "800", size: 10, want: "800"},
		{etcd: "8e+02", size: 10, want: "800"},
		{etcd: "-1", size: 900, want: "-1"},
		{etcd: "50", size: 50, listed: true},
		{etcd: "800", size: 10, chosen: true, listed: true},
		{size: 199, want: "800"},
		{size: 201, want: "800"},
	} {
		c := &carrier{isChosen: func(string) bool { return tt.chosen }}
		testaid.Must(t, c.takeQuota(tt.etcd, 200, tt.size))
		if got := c.value(quotaKey); got != tt.want || len(c.rest) > 0 != tt.listed {
			t.Errorf("%+v: got %q, and the rest is %q", tt, got, c.rest)
		}
	}
}

func TestIsOpen(t *testing.T) {
	for _, tt := range []struct {
		full         bool
		open, closed string
		want         bool
	}{
		{false, "this", "earlier", true}, {false, "this", "this", false}, {false, "earlier", "", false},
		{true, "earlier", "earlier", true}, {true, "this", "this", false}, {true, "later", "later", false},
	} {
		m := clusterMove{ID: "this", Full: tt.full, Follows: "earlier"}
		if m.isOpen(map[string]string{keyOpen: tt.open, keyClosed: tt.closed}) != tt.want {
			t.Errorf("%+v", tt)
		}
	}
}
