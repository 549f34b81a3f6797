package continuous

import (
	"testing"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestOriginIsNotInherited(t *testing.T) {
	m := newMemBucket()
	a := newServer(t, m, "a")
	a.put("a", "")
	a.sync()
	b, err := Open(t.Context(), m, a.Keys)
	testaid.Must(t, err)
	child, err := b.RestoredName(t.Context())
	testaid.Must(t, err)
	for name, want := range map[string]bool{"a": true, child: true, lineage.RestoredName(child): false, lineage.RestoredName("b"): false} {
		if got, err := (&Shipper{name: name}).wasRestored(t.Context(), b, Timeline{}, name != child); err != nil || got != want {
			t.Errorf("%s: %t, %v", name, got, err)
		}
	}
}

// Claims without a timeline count as the remains of a backup, so a first start must not leave them.
func TestInterruptedFirstStartLeavesNoRemains(t *testing.T) {
	for at := 1; at <= 5; at++ {
		m := newMemBucket()
		_ = newServer(t, &faulty{Bucket: m, failAt: at, crash: true}, "a").flush() // it fails at each write in turn
		sizes, err := m.Sizes(t.Context())
		testaid.Must(t, err)
		testaid.Must(t, CheckUnused(sizes))
	}
}
