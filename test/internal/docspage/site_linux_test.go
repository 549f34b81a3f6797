package docspage

import (
	"os"
	"testing"
)

// TestSitesLeaveTheProcessOutside: other tests compare the network of this process with that of their servers.
func TestSitesLeaveTheProcessOutside(t *testing.T) {
	before, err := os.Readlink("/proc/self/ns/net")
	check(t, err)
	for range 16 { // each takes a thread
		NewSite(t)
		if now, _ := os.Readlink("/proc/self/ns/net"); now != before {
			t.Fatalf("the process has moved from %s to %s", before, now)
		}
	}
}
