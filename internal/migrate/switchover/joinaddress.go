package switchover

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/pkg/listen"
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
	u, err := listen.ParseURL("https://" + net.JoinHostPort(host, port))
	if err != nil || u.Wildcard() || notIP != nil && strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789.-_") != "" {
		return "", fmt.Errorf("%q is not the address of a node, such as 10.0.0.1 or https://10.0.0.1:2380", text)
	}
	return u.String(), nil
}

// network is this machine's addresses.
type network []net.Addr

// local returns peerURL with an IP address if it leads to this machine, or else "".
func (n network) local(ctx context.Context, peerURL string) string {
	u, err := url.Parse(peerURL)
	if err != nil || u.Hostname() == "" {
		return ""
	}
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", u.Hostname()) // the search for members reports it
	for _, address := range n {
		if a, ok := address.(*net.IPNet); ok && slices.ContainsFunc(ips, a.IP.Equal) {
			return "https://" + net.JoinHostPort(a.IP.String(), u.Port())
		}
	}
	return ""
}

// chooseOwnURL prefers what the operator has typed, then what the node has had, and then the route to the others.
func (j *Join) chooseOwnURL(ctx context.Context, listed []string) (string, error) {
	if j.OwnURL != "" {
		if own := j.network.local(ctx, j.OwnURL); own != "" {
			return own, nil
		}
		return "", ErrNoAddress.Errorf("--address: this machine does not have %s", hostOf(j.OwnURL))
	}
	for _, candidate := range slices.Concat(j.PeerURLs, listed, j.Node.ListenPeerURLs, j.Node.Join) {
		if own := j.network.local(ctx, candidate); own != "" {
			return own, nil
		}
	}
	for _, peer := range slices.Concat(j.PeerURLs, j.Node.Join) {
		if own := cmp.Or(clusterspec.OwnURL(j.network, []string{peer}), sourceOf(ctx, peer)); own != "" {
			return own, nil
		}
	}
	return "", ErrNoAddress.Errorf("cannot tell at which address the other nodes reach this machine: add --address")
}

// sourceOf asks the routing table, and sends nothing.
func sourceOf(ctx context.Context, peerURL string) string {
	u, err := url.Parse(peerURL)
	if err != nil {
		return ""
	}
	conn, err := new(net.Dialer).DialContext(ctx, "udp", u.Host)
	if err != nil {
		return ""
	}
	defer conn.Close()
	ip := conn.LocalAddr().(*net.UDPAddr).IP
	if !ip.IsGlobalUnicast() { // /etc/hosts often maps a machine's own name to 127.0.1.1
		return ""
	}
	return "https://" + net.JoinHostPort(ip.String(), u.Port())
}
