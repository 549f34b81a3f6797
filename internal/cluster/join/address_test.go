package join

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
)

// networkOf returns a machine with these addresses, which sends from the first. Its own name, cp1, resolves to self.
func networkOf(addresses, self string) (n network) {
	for _, text := range strings.Fields(addresses + " 127.0.0.1/8") {
		text, flag, _ := strings.Cut(text, ",")
		ip, subnet, _ := net.ParseCIDR(text)
		a := clusterspec.Address{IPNet: net.IPNet{IP: ip, Mask: subnet.Mask}, Temporary: flag == "temporary", Deprecated: flag == "deprecated"}
		n.Network = append(n.Network, a)
	}
	n.lookup = func(_ context.Context, host string) ([]string, error) {
		return strings.Fields(strings.NewReplacer("cp1", self, "cp2", "10.0.0.2").Replace(host)), nil
	}
	n.source = func(_ context.Context, peerURL string) net.IP {
		if hostOf(peerURL) == "cp1" {
			return net.IPv4(127, 0, 0, 1)
		}
		return n.Network[0].IP
	}
	return n
}

func TestChooseOwnURL(t *testing.T) {
	const v4, v6 = "10.0.0.1/24", "fd00::77/64,temporary fd00::8/64,deprecated fd00::1/64"
	urls := func(words string) (all []string) {
		for _, word := range strings.Fields(words) {
			url, _ := PeerURL(word)
			all = append(all, url)
		}
		return all
	}
	for _, tt := range []struct{ addresses, self, typed, address, listed, want, join string }{
		{addresses: v4, self: "10.0.0.1", typed: "cp1 cp2", want: "10.0.0.1", join: "10.0.0.1 cp2"},
		{addresses: v4, self: "127.0.1.1", typed: "cp1 cp2", want: "10.0.0.1", join: "10.0.0.1 cp2"},
		{addresses: v4, self: "127.0.0.1", typed: "cp1:2390 cp2", want: "10.0.0.1:2390", join: "10.0.0.1:2390 cp2"},
		{addresses: v4, self: "127.0.0.1 10.0.0.1", typed: "cp1 cp2", want: "10.0.0.1"},
		{addresses: v4, typed: "127.0.1.1 10.0.0.2", want: "10.0.0.1", join: "10.0.0.1 10.0.0.2"},
		{addresses: v4, self: "127.0.1.1", typed: "cp2", address: "cp1"},
		{addresses: v4, self: "127.0.1.1", typed: "cp1"},
		{addresses: v4, typed: "127.0.0.1", want: "127.0.0.1"},
		{addresses: v6, typed: "fd00::2", want: "fd00::1"},
		{addresses: v6, typed: "fd99::2", want: "fd00::1"},
		{addresses: v6, self: "fd00::77 fd00::8 fd00::1", typed: "cp1 fd00::2", want: "fd00::1"},
		{addresses: v6, typed: "fd00::2", listed: "fd00::77", want: "fd00::1"},
		{addresses: v6, typed: "fd00::2", listed: "fd00::8", want: "fd00::8"},
		{addresses: v6, typed: "fd00::77 fd00::2"},
		{addresses: v6, typed: "fd00::2", address: "fd00::77"},
		{addresses: "fd00::77/64,temporary fd00::1/128", typed: "fd00::2", want: "fd00::1"},
		{addresses: "fd01::1/64 fd00::8/64,deprecated", typed: "fd00::2", want: "fd01::1"},
		{addresses: "fd00::77/64,temporary", typed: "fd00::2"},
	} {
		p := &Plan{Machine: new(switchover.Machine), network: networkOf(tt.addresses, tt.self)}
		p.PeerURLs, p.OwnURL = urls(tt.typed), strings.Join(urls(tt.address), "")
		own, err := p.chooseOwnURL(t.Context(), urls(tt.listed))
		if own != strings.Join(urls(tt.want), "") || errors.Is(err, ErrNoAddress) != (tt.want == "") {
			t.Errorf("%+v: %q, %v", tt, own, err)
		}
		p.OwnURL = own
		if join := p.joinURLs(t.Context()); tt.join != "" && strings.Join(join, ",") != strings.Join(urls(tt.join), ",") {
			t.Errorf("%+v: join is %v", tt, join)
		}
	}
}
