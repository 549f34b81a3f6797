package health

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestShortOfMemory(t *testing.T) {
	defer MemoryNeeded.Store(0)
	for needed, verdict := range map[int64]string{0: OK, 199<<20 + 1: Unhealthy} {
		MemoryNeeded.Store(needed)
		r := soundCluster()
		if _, err := (&Reporter{Metrics: prometheus.NewRegistry()}).read(&r.Nodes[1]); err != nil {
			t.Fatal(err)
		}
		if r.Judge(); r.Verdict != verdict || strings.Contains(r.Text(), "at least 200MiB ") != (needed > 0) {
			t.Errorf("with %d bytes needed, the verdict is %s:\n%s", needed, r.Verdict, r.Text())
		}
	}
}

func TestLimitAboveTheKernels(t *testing.T) {
	defer MemoryAllowed.Store(0)
	MemoryAllowed.Store(128 << 20)
	r := soundCluster()
	if _, err := (&Reporter{Metrics: prometheus.NewRegistry()}).read(&r.Nodes[1]); err != nil {
		t.Fatal(err)
	}
	if r.Judge(); r.Verdict != Unhealthy || !strings.Contains(r.Text(), "128.0 MiB") {
		t.Errorf("the verdict is %s:\n%s", r.Verdict, r.Text())
	}
}
