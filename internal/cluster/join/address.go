package join

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

const peerPort = "2380"

// PeerURL returns the URL for a host, a host with a port, or a URL.
func PeerURL(text string) (string, error) {
	address := strings.TrimRight(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "https://"), "/")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), peerPort
	}
	ip, notIP := netip.ParseAddr(host)
	if notIP == nil {
		host = ip.String()
	}
	u, err := endpoint.ParseURL("https://" + net.JoinHostPort(host, port))
	if err != nil || u.Wildcard() || notIP != nil && strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789.-_") != "" {
		return "", fmt.Errorf("%q is not the address of a node, such as 10.0.0.1 or https://10.0.0.1:2380", text)
	}
	return u.String(), nil
}

// network is this machine's addresses, and its view of names.
type network struct {
	clusterspec.Network
	lookup func(ctx context.Context, host string) ([]string, error)
	source func(ctx context.Context, peerURL string) net.IP // from which the machine would send
}

func localNetwork(h system.Host) (network, error) {
	own, err := clusterspec.LocalNetwork(h)
	source := func(ctx context.Context, peerURL string) net.IP { return sourceOf(ctx, h, peerURL) }
	return network{own, lookup.Host, source}, err
}

func (n network) resolve(ctx context.Context, peerURL string) (ips []net.IP) {
	found, _ := n.lookup(ctx, hostOf(peerURL)) // the search for members reports it
	for _, text := range found {
		ips = append(ips, net.ParseIP(text))
	}
	return ips
}

// local returns peerURL with an IP address if it leads to an address at which this machine can be a node, or else "".
// An IP address is the operator's choice. Among those of a name, keelson chooses.
func (n network) local(ctx context.Context, peerURL string) string {
	candidates, ips := n.Lasting(), n.resolve(ctx, peerURL)
	if host := hostOf(peerURL); net.ParseIP(host) != nil || host == "localhost" {
		candidates = n.Network
	}
	for _, a := range candidates {
		if slices.ContainsFunc(ips, a.IP.Equal) {
			return withHost(peerURL, a.IP)
		}
	}
	return ""
}

// isAlias reports whether peerURL means this machine, but has no address of it for other nodes.
// Debian's /etc/hosts maps the machine's own name to 127.0.1.1.
func (n network) isAlias(ctx context.Context, peerURL string) bool {
	isHere := func(ip net.IP) bool {
		_, found := n.Find(ip)
		return found || ip.IsLoopback()
	}
	return n.local(ctx, peerURL) == "" && slices.ContainsFunc(n.resolve(ctx, peerURL), isHere)
}

// leadsHere reports whether peerURL means this machine.
func (n network) leadsHere(ctx context.Context, peerURL string) bool {
	return n.local(ctx, peerURL) != "" || n.isAlias(ctx, peerURL)
}

func (n network) isTemporary(peerURL string) bool {
	a, _ := n.Find(net.ParseIP(hostOf(peerURL)))
	return a.Temporary
}

// toward returns this machine's URL for the node at peer, or "".
func (n network) toward(ctx context.Context, peer string) string {
	beside := n.Lasting().OwnURL([]string{peer})
	if a, _ := n.Find(net.ParseIP(hostOf(beside))); beside != "" && !a.Deprecated {
		return beside
	}
	if ip := n.InPlaceOf(n.source(ctx, peer)); ip != nil {
		return withHost(peer, ip)
	}
	return beside
}

// chooseOwnURL prefers what the operator has typed, then what the node has had, and then the route to the others.
func (p *Plan) chooseOwnURL(ctx context.Context, listed []string) (string, error) {
	n, typed := p.network, append(slices.Clip(p.PeerURLs), p.OwnURL)
	if i := slices.IndexFunc(typed, n.isTemporary); i >= 0 {
		return "", ErrNoAddress.Errorf("%s is a temporary address, which this machine will lose: "+
			"use one that ip address does not call temporary", hostOf(typed[i]))
	}
	if p.OwnURL != "" {
		if own := n.local(ctx, p.OwnURL); own != "" {
			return own, nil
		}
		return "", ErrNoAddress.Errorf("--address: %s is not an address at which other machines reach this one", hostOf(p.OwnURL))
	}
	for _, candidate := range slices.Concat(p.PeerURLs, listed, p.Node.ListenPeerURLs, p.Node.Join) {
		if own := n.local(ctx, candidate); own != "" && !n.isTemporary(own) {
			return own, nil
		}
	}
	peers := slices.Concat(p.PeerURLs, p.Node.Join)
	alias := slices.IndexFunc(peers, func(peer string) bool { return n.isAlias(ctx, peer) })
	for _, peer := range peers {
		own := n.toward(ctx, peer)
		if own != "" && alias >= 0 { // it has this node's port
			return withHost(peers[alias], net.ParseIP(hostOf(own))), nil
		}
		if own != "" {
			return own, nil
		}
	}
	return "", ErrNoAddress.Errorf("cannot tell at which address the other nodes reach this machine: add --address")
}

// targets returns the URLs at which to look for other nodes.
func (p *Plan) targets(ctx context.Context) []string {
	return slices.DeleteFunc(slices.Concat(p.PeerURLs, p.Node.Join), func(url string) bool { return p.network.isAlias(ctx, url) })
}

// sourceOf asks the routing table, and sends nothing.
func sourceOf(ctx context.Context, h system.Host, peerURL string) net.IP {
	conn, err := h.OS().Dial(ctx, net.Dialer{}, "udp", strings.TrimPrefix(peerURL, "https://"))
	if err != nil {
		return nil
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP
}

func withHost(peerURL string, ip net.IP) string {
	scheme, _, _ := strings.Cut(peerURL, "://")
	return scheme + "://" + net.JoinHostPort(ip.String(), peerURL[strings.LastIndex(peerURL, ":")+1:])
}
