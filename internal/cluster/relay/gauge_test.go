package relay

import (
	"strings"
	"testing"
)

// TestGauge has a character for each sample, and below it the state that follows.
//
//	.  nothing happens                         -  the node answers for itself
//	w  an entry is committed and applied       r  it relays
//	c  one is committed, but not applied       E  it relays, and is excused
//	a  the node applies one entry
//	A  it applies all
//	s  the cluster's writes are held up
//	L  the node leads
func TestGauge(t *testing.T) {
	for _, c := range []struct{ name, samples, want string }{
		{"an idle cluster",
			"..........",
			"----------"},
		{"a healthy node that is always an entry behind",
			"cwwwwwwwww",
			"----------"},
		{"a hung disk",
			"cccccccccc",
			"------EEEE"},
		{"a hung disk and a single write",
			"c.........",
			"------EEEE"},
		{"short stalls do not add up",
			"ccccccAccccccA",
			"--------------"},
		{"a node that catches up slowly",
			"ccccca.a..a....a..a",
			"-------------------"},
		{"all disks stall, and this one has missed an entry and wakes last",
			"c...ssssssssssssssssssss..A",
			"---------------------------"},
		{"a hung disk in a cluster whose other disks stall at times",
			"c..ss..ss..",
			"----------E"},
		{"the disk recovers",
			"cccccccAwwwwwwwwwwwwwwwwwwwww",
			"------EEEErrrrrrrrrrrrrrrr---"},
		{"it recovers, but stays far behind",
			"cccccccccccccccccaaaaaaaaaaaaaaa",
			"------EEEEEEEEEEEEEEEEEEEEEEEEEE"},
		{"it is slow again before reads have returned",
			"cccccccAwwwwccccAwwwww",
			"------EEEErrrrEEEEErrr"},
		{"without news of the leader, it cannot know that it has caught up",
			"cccccccAsssssssssssssssssssssssss",
			"------EEEEEEEEEEEEEEEEEEEEEEEEEEE"},
		{"it becomes the leader",
			"cccccccAL.",
			"------EE--"},
	} {
		var g Gauge
		var s Sample
		var got strings.Builder
		for _, event := range c.samples {
			s.Flowing, s.Leads = event != 's' && event != 'L', event == 'L'
			if event == 'w' || event == 'c' {
				s.Committed++
			}
			switch event {
			case 'w', 'a':
				s.Applied++
			case 'A':
				s.Applied = s.Committed
			}
			got.WriteString(map[State]string{{}: "-", {Relays: true}: "r", {Relays: true, Excused: true}: "E"}[g.Add(s)])
		}
		if got.String() != c.want {
			t.Errorf("%s:\n     %s\ngot  %s\nwant %s", c.name, c.samples, got.String(), c.want)
		}
	}
}
