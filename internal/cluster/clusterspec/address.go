package clusterspec

import (
	"net"
	"net/url"
	"strings"
)

// OwnURL returns the peer URL of a machine with these addresses: the one of join that it has, or else its
// first address in the subnet of one. It returns "" rather than guess, because an interface may come up later.
func OwnURL(own []net.Addr, join []string) string {
	isListed := func(a *net.IPNet, peer net.IP) bool { return a.IP.Equal(peer) }
	isBeside := func(a *net.IPNet, peer net.IP) bool { return a.IP.IsGlobalUnicast() && a.Contains(peer) }
	for _, fits := range []func(*net.IPNet, net.IP) bool{isListed, isBeside} {
		for _, address := range own {
			for _, text := range join {
				u, err := url.Parse(strings.TrimSpace(text))
				if a, ok := address.(*net.IPNet); ok && err == nil && fits(a, net.ParseIP(u.Hostname())) {
					return u.Scheme + "://" + net.JoinHostPort(a.IP.String(), u.Port())
				}
			}
		}
	}
	return ""
}
