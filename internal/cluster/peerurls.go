package cluster

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// addresses are where package raftlog reaches a node with these peer URLs.
func addresses(peerURLs []string) (all []string) {
	for _, text := range peerURLs {
		u, err := endpoint.ParseURL(text)
		switch {
		case err != nil: // such as an earlier keelson let in
		case u.Network() == "unix":
			all = append(all, "unix:"+u.Address)
		default:
			all = append(all, u.Address)
		}
	}
	return all
}

// urlOf is the reverse of addresses.
func (n *Node) urlOf(address string) string {
	scheme := "http"
	if path, local := strings.CutPrefix(address, "unix:"); local {
		scheme, address = "unix", path
	}
	if n.certs != nil {
		scheme += "s"
	}
	return scheme + "://" + address
}

// sharePeerURL reports whether a and b have a URL in common. An IPv6 address has many spellings, and a host name has any case.
func sharePeerURL(a, b []string) bool {
	canonical := func(u string) string {
		scheme, address, _ := strings.Cut(u, "://")
		if scheme != "http" && scheme != "https" {
			return u
		}
		if ip, err := netip.ParseAddrPort(address); err == nil {
			return scheme + "://" + ip.String()
		}
		return strings.ToLower(u)
	}
	return slices.ContainsFunc(a, func(u string) bool {
		return slices.ContainsFunc(b, func(v string) bool { return canonical(u) == canonical(v) })
	})
}

func urlStrings(urls []endpoint.URL) (all []string) {
	for _, u := range urls {
		all = append(all, u.String())
	}
	return all
}

// normalPeerURLs returns URLs of a member as they are stored: in order, each
// written in one way.
func normalPeerURLs(urls []string) ([]string, error) {
	parsed, err := listen.ParseURLs(urls)
	if err == nil && len(parsed) == 0 {
		err = errors.New("no URL is given")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", raftlog.ErrBadURLs, err)
	}
	all := urlStrings(parsed)
	slices.Sort(all)
	return all, nil
}

func memberAddresses(members []clusterspec.Member) (all []string) {
	for _, m := range members {
		all = append(all, addresses(m.PeerURLs)...)
	}
	return all
}

// overlap reports whether a and b have a string in common.
func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
