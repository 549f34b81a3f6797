package memlimit

import "testing"

// A Raspberry Pi with 8 GiB may run a 32-bit system, whose programs cannot use them.
func TestAddressSpace(t *testing.T) {
	for _, limit := range []int64{-1, 0, 2 << 30, 8 << 30} {
		if got := divide(limit, 32); got != divide(1536<<20, 64) {
			t.Errorf("a 32-bit program divides %d into %+v", limit, got)
		}
	}
	if got, want := divide(256<<20, 32), divide(256<<20, 64); got != want {
		t.Errorf("a small limit is divided into %+v, not %+v", got, want)
	}
}
