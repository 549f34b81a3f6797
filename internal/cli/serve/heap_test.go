package serve

import (
	"slices"
	"testing"
)

// TestHeapPolicy: memory is returned once after each burst, 100 s later, although the writes
// of an idle cluster continue.
func TestHeapPolicy(t *testing.T) {
	var p heapPolicy
	var allocated uint64
	var released []int
	for second := 1; second <= 1000; second++ {
		allocated += 100 << 10
		if second <= 30 || second == 90 || second == 500 {
			allocated += 50 << 20
		}
		if _, release := p.step(0, allocated); release {
			released = append(released, second)
		}
	}
	if want := []int{190, 600}; !slices.Equal(released, want) {
		t.Errorf("memory is returned at %v s, want %v", released, want)
	}
	for live, want := range map[uint64]int{10 << 20: 100, 1 << 30: 50} {
		if got, _ := p.step(live, allocated); got != want {
			t.Errorf("GOGC is %d with %d MiB of live data, want %d", got, live>>20, want)
		}
	}
}
