package cluster

import (
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestCensusRefusesOlderMember: no member becomes a nonvoter while another would stop at that entry.
func TestCensusRefusesOlderMember(t *testing.T) {
	var c census
	c.add(profile{ID: 1, Members: voters(1, 2, 3), KnowsNonvoters: true}, nil)
	c.add(profile{ID: 2}, nil) // it was added, and has no data yet
	testaid.Must(t, c.err)
	c.add(profile{ID: 3, PeerURLs: voters(3)[0].PeerURLs, Members: voters(1, 2, 3)}, nil)
	if got, want := fmt.Sprint(c.err), "http://n3:1 is an older keelson and must be upgraded"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
