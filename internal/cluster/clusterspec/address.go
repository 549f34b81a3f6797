package clusterspec

import (
	"encoding/hex"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/base/system"
)

// Linux's flags of an IPv6 address.
const flagTemporary, flagDuplicate, flagDeprecated = 0x01, 0x08, 0x20

// Address is an address of this machine, with its subnet.
type Address struct {
	net.IPNet
	Temporary  bool // a privacy address, which is replaced within days
	Deprecated bool // it expires soon, unless a router renews it
}

// Network is the addresses of a machine.
type Network []Address

// LocalNetwork returns the addresses of h. Only Linux tells which of them do not last.
func LocalNetwork(h system.Host) (Network, error) {
	all, err := h.OS().Addresses()
	table, _ := os.ReadFile(h.Path("/proc/self/net/if_inet6")) // missing without IPv6
	return newNetwork(all, string(table)), err
}

// newNetwork adds the flags from the text of if_inet6, and drops the addresses that another machine has taken.
func newNetwork(all []net.Addr, table string) (n Network) {
	flags := map[string]uint64{}
	for line := range strings.Lines(table) {
		if fields := strings.Fields(line); len(fields) > 4 {
			flags[fields[0]], _ = strconv.ParseUint(fields[4], 16, 32) // the kernel writes it
		}
	}
	for _, address := range all {
		a, ok := address.(*net.IPNet)
		if !ok {
			continue
		}
		if f := flags[hex.EncodeToString(a.IP)]; f&flagDuplicate == 0 {
			n = append(n, Address{IPNet: *a, Temporary: f&flagTemporary != 0, Deprecated: f&flagDeprecated != 0})
		}
	}
	return n
}

// Find returns the machine's address ip, if it has it.
func (n Network) Find(ip net.IP) (Address, bool) {
	if i := slices.IndexFunc(n, func(a Address) bool { return a.IP.Equal(ip) }); i >= 0 {
		return n[i], true
	}
	return Address{}, false
}

// Lasting returns the addresses that keelson may choose to give to other machines, the best first.
// Deprecated ones are the last resort, because every address is deprecated while its router is away.
func (n Network) Lasting() Network {
	var preferred, deprecated Network
	for _, a := range n {
		switch {
		case !a.IP.IsGlobalUnicast(), a.Temporary:
		case a.Deprecated:
			deprecated = append(deprecated, a)
		default:
			preferred = append(preferred, a)
		}
	}
	return append(preferred, deprecated...)
}

// InPlaceOf returns the address to give to other machines if the kernel sends from source, or nil.
// The kernel prefers temporary addresses.
func (n Network) InPlaceOf(source net.IP) net.IP {
	from, _ := n.Find(source)
	lasting := n.Lasting()
	if _, ok := lasting.Find(source); ok && !from.Deprecated {
		return source
	}
	for _, a := range lasting {
		if from.Contains(a.IP) {
			return a.IP
		}
	}
	return nil
}

// OwnURL returns the machine's peer URL: the one of join that it has, or else its best address in the
// subnet of one. It returns "" rather than guess, because an interface may come up later.
func (n Network) OwnURL(join []string) string {
	for _, a := range n {
		if own := a.urlLike(join, a.IP.Equal); own != "" {
			return own
		}
	}
	for _, a := range n.Lasting() {
		if own := a.urlLike(join, a.Contains); own != "" {
			return own
		}
	}
	return ""
}

// urlLike returns the first of urls whose host fits, with a in place of that host.
func (a Address) urlLike(urls []string, fits func(net.IP) bool) string {
	for _, text := range urls {
		if u, err := url.Parse(strings.TrimSpace(text)); err == nil && fits(net.ParseIP(u.Hostname())) {
			return u.Scheme + "://" + net.JoinHostPort(a.IP.String(), u.Port())
		}
	}
	return ""
}
