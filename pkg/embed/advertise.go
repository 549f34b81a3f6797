package embed

import (
	"net"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// defaultAdvertise returns the client URLs for the member list if
// --advertise-client-urls is not set. Clients take their endpoints from the list, and
// use each of them. So a URL that only this machine can reach is in it only if there is
// no other. peers has the peer URLs of a node, and is nil for other servers.
func (s *Server) defaultAdvertise(peers []endpoint.URL) []string {
	var urls []endpoint.URL
	best := viaUnixSocket
	for _, b := range s.listeners {
		if b.metrics {
			continue
		}
		switch r := reachabilityOf(b.url); {
		case r > best:
			best, urls = r, []endpoint.URL{b.url}
		case r == best:
			urls = append(urls, b.url)
		}
	}
	warning := ""
	spansMachines := peers != nil && !slices.ContainsFunc(peers, endpoint.URL.Loopback)
	if spansMachines && best != viaNetwork && urls[0].Network() != "unix" {
		warning = "clients on other machines cannot use this node's URLs in the member list: set --advertise-client-urls"
	}
	advertise := make([]string, len(urls))
	for i, u := range urls {
		if u.Network() == "tcp" {
			host, doubt := s.hostOf(u)
			if doubt != "" {
				warning = doubt
			}
			_, port, _ := net.SplitHostPort(u.Address)
			u.Address = net.JoinHostPort(host, port)
		}
		advertise[i] = u.String()
	}
	if warning != "" {
		s.log.WithField("advertise", strings.Join(advertise, ",")).Warn(warning)
	}
	return advertise
}

// hostOf returns the host by which clients reach u, and a warning if some may not.
func (s *Server) hostOf(u endpoint.URL) (host, doubt string) {
	hosts := []string{u.Host()}
	switch {
	case u.Wildcard():
		hosts = wildcardHosts(s.set.Host, u.Host())
	case u.Host() == "::1":
		hosts = append(hosts, "localhost")
	case u.Loopback():
		hosts = append(hosts, loopbackHosts...)
	}
	switch {
	case u.Secure():
	case u.Wildcard():
		return hosts[0], "listening on all addresses, and advertising this one to clients: set --advertise-client-urls to choose another"
	default:
		return hosts[0], ""
	}
	const refused = "the certificate is not valid for any address of this machine, so clients on other machines would refuse it: set --advertise-client-urls to a name or address that the certificate has"
	at := slices.IndexFunc(hosts, s.certs.ValidFor)
	switch {
	case at < 0:
		return hosts[0], refused
	case u.Wildcard() && at > 0 && slices.Contains(loopbackHosts, hosts[at]):
		return hosts[at], refused
	}
	return hosts[at], ""
}

// reachability says which clients can use a URL.
type reachability int

const (
	viaUnixSocket reachability = iota // clients of unix sockets
	viaLoopback
	viaNetwork
)

func reachabilityOf(u endpoint.URL) reachability {
	switch {
	case u.Network() == "unix":
		return viaUnixSocket
	case u.Loopback():
		return viaLoopback
	}
	return viaNetwork
}

// loopbackHosts are the hosts by which local clients reach this machine.
var loopbackHosts = []string{"127.0.0.1", "localhost"}

// wildcardHosts returns the hosts by which clients can reach a wildcard listener: the
// machine's external addresses, its name, and loopback. Loopback comes first if there is no
// external address.
func wildcardHosts(h system.Host, wildcard string) (hosts []string) {
	own, _ := clusterspec.LocalNetwork(h) // without them the loopback is left
	for _, a := range own.Lasting() {
		if wildcard != "0.0.0.0" || a.IP.To4() != nil {
			hosts = append(hosts, a.IP.String())
		}
	}
	if len(hosts) == 0 {
		hosts = loopbackHosts[:1:1]
	}
	if name := h.Name(); name != "" {
		hosts = append(hosts, name)
	}
	return append(hosts, loopbackHosts...)
}
