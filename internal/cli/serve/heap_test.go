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
		if _, release := p.step(0, allocated, false); release {
			released = append(released, second)
		}
	}
	if want := []int{190, 600}; !slices.Equal(released, want) {
		t.Errorf("memory is returned at %v s, want %v", released, want)
	}
}

// TestHeapPercent: only clients' load gives a small heap more room, and a chore gives it less.
func TestHeapPercent(t *testing.T) {
	var p heapPolicy
	var allocated uint64
	for second, c := range []struct {
		liveMiB, allocatedMiB uint64
		chore                 bool
		want                  int
	}{{8, 1, false, 50}, {8, 90, true, 15}, {900, 90, true, 50}, {8, 90, false, 150}, {8, 90, true, 150}, {0, 90, false, 200}, {900, 90, false, 50}, {8, 1, false, 50}} {
		allocated += c.allocatedMiB << 20
		if got, _ := p.step(c.liveMiB<<20, allocated, c.chore); got != c.want {
			t.Errorf("second %d: GOGC is %d, want %d", second, got, c.want)
		}
	}
}

func TestHeapTrim(t *testing.T) {
	for name, tt := range map[string]struct {
		live, perSecond uint64
		want            []int
	}{
		"no clients":      {3 << 20, 1 << 10, []int{2}},
		"an idle cluster": {3 << 20, 50 << 10, []int{2, 47, 92}},
		"under load":      {3 << 20, 1 << 20, nil},
		"a large heap":    {largeHeap, 50 << 10, nil},
	} {
		var p heapPolicy
		var trimmed []int
		allocated := uint64(30 << 20) // by the start
		for second := 1; second < 100; second++ {
			allocated += tt.perSecond
			p.step(tt.live, allocated, false)
			if p.trim(tt.live, allocated) {
				trimmed = append(trimmed, second)
			}
		}
		if !slices.Equal(trimmed, tt.want) {
			t.Errorf("%s: the heap is trimmed at %v s, want %v", name, trimmed, tt.want)
		}
	}
}
