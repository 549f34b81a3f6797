package raftlog

import "testing"

// Sparse divides the number of cases in tests that are exhaustive or random. It is above 1
// with -short, and with the race detector, which makes such tests many times slower. It is
// odd, so that each bit of a byte has its turn.
var Sparse = 1

// SkipLarge skips a test that cannot be sampled.
func SkipLarge(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("writes tens of megabytes: run it without -short")
	}
}
