package clusterspec

import (
	"net"
	"strings"
	"testing"
)

func TestOwnURL(t *testing.T) {
	join := []string{"https://nodes.test:2380", " https://10.0.0.1:2380", "https://[fd00::1]:2390", "https://127.0.0.9:2380"}
	for addresses, want := range map[string]string{
		"10.0.0.100/24 10.0.0.1/24":               "https://10.0.0.1:2380",
		"172.17.0.1/16 10.0.0.100/32 10.0.0.4/24": "https://10.0.0.4:2380",
		"fd00::4/64":               "https://[fd00::4]:2390",
		"127.0.0.1/8 192.0.2.1/24": "",
	} {
		var own []net.Addr
		for _, text := range strings.Fields(addresses) {
			ip, subnet, _ := net.ParseCIDR(text)
			own = append(own, &net.IPNet{IP: ip, Mask: subnet.Mask})
		}
		if got := OwnURL(own, join); got != want {
			t.Errorf("%s: %q, want %q", addresses, got, want)
		}
	}
}

func TestPilesUp(t *testing.T) {
	for state, want := range map[[2]int]bool{{1, 0}: false, {2, 1}: false, {3, 0}: false, {3, 1}: true, {4, 1}: false, {5, 2}: true} {
		if PilesUp(state[0], state[1]) != want {
			t.Errorf("%d voters, of which %d are down: want %v", state[0], state[1], want)
		}
	}
}
