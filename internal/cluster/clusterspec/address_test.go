package clusterspec

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

// networkOf parses subnets, each of which may have the kernel's flags after a comma.
func networkOf(addresses string) Network {
	var all []net.Addr
	var table strings.Builder
	for _, text := range strings.Fields(addresses) {
		text, flags, hasFlags := strings.Cut(text, ",")
		ip, subnet, _ := net.ParseCIDR(text)
		all = append(all, &net.IPNet{IP: ip, Mask: subnet.Mask})
		if hasFlags {
			fmt.Fprintf(&table, "%x 02 40 00 %s     eth0\n", []byte(ip), flags)
		}
	}
	return newNetwork(all, table.String())
}

func TestOwnURL(t *testing.T) {
	join := []string{"https://nodes.test:2380", " https://10.0.0.1:2380", "https://[fd00::1]:2390", "https://127.0.0.9:2380"}
	for addresses, want := range map[string]string{
		"10.0.0.100/24 10.0.0.1/24":               "https://10.0.0.1:2380",
		"172.17.0.1/16 10.0.0.100/32 10.0.0.4/24": "https://10.0.0.4:2380",
		"fd00::4/64": "https://[fd00::4]:2390",
		"fd00::7/64,01 fd00::8/64,a0 fd00::9/64,88 fd00::4/64,80": "https://[fd00::4]:2390",
		"fd00::7/64,21 fd00::8/64,20":                             "https://[fd00::8]:2390",
		"fd00::7/64,01":                                           "",
		"127.0.0.1/8 192.0.2.1/24":                                "",
	} {
		if got := networkOf(addresses).OwnURL(join); got != want {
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
