package cluster

import (
	"cmp"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

func TestExternalIPPrefersTheAddressInJoin(t *testing.T) {
	own := clusterspec.Network{{IPNet: net.IPNet{IP: net.ParseIP("fd00::77")}, Temporary: true}}
	for _, ip := range []string{"127.0.0.1", "192.0.2.10", "10.0.0.1"} {
		own = append(own, clusterspec.Address{IPNet: net.IPNet{IP: net.ParseIP(ip)}})
	}
	for list, want := range map[string]string{
		"https://10.0.0.1:2380,https://10.0.0.2:2380": "10.0.0.1",
		"https://10.0.0.3:2380,https://10.0.0.2:2380": "192.0.2.10",
		"https://10.0.0.1:2380":                       "192.0.2.10",
	} {
		join, err := listen.ParseURLs(strings.Split(list, ","))
		if got := externalIP(own, false, join); got != want || err != nil {
			t.Errorf("--join=%s: %s, %v; want %s", list, got, err, want)
		}
	}
}

func TestJoinSettings(t *testing.T) {
	pod := system.Rooted("keelson-1.example", "")
	type config = driver.ClusterConfig
	own, other := []string{"https://10.0.0.2:2380"}, []string{"https://10.0.0.1:2380"}
	for _, tt := range []struct {
		config config
		want   string
	}{
		{config{TokenFile: "t", ListenPeerURLs: own}, "keelson-1.example [https://10.0.0.2:2380]"},
		{config{TokenFile: "t", ListenPeerURLs: own, Join: other, InitialClusterState: "existing"}, "keelson-1.example [https://10.0.0.2:2380]"},
		{config{TokenFile: "t", InitialCluster: "default=" + own[0]}, "default [https://10.0.0.2:2380]"},
		{
			config{TokenFile: "t", ListenPeerURLs: []string{"https://0.0.0.0:2380"}, Join: []string{"https://keelson.ns.svc:2380"}, ClusterSize: 3},
			"keelson-1.example [https://keelson-1.keelson.ns.svc:2380]",
		},
		{config{TokenFile: "t", Join: other}, "--join needs --listen-peer-urls"},
		{config{TokenFile: "t", ListenPeerURLs: own, Join: []string{"10.0.0.1:2380"}}, "--join: \"10.0.0.1:2380\" is not a URL"},
		{config{TokenFile: "t", ListenPeerURLs: own, Join: []string{"http://10.0.0.1:2380"}}, "use https:// for all peer URLs"},
		{config{TokenFile: "t", ListenPeerURLs: []string{"http://10.0.0.2:2380"}}, "--token-file is set, but http://10.0.0.2:2380 has no TLS"},
		{config{ListenPeerURLs: own, Join: other}, "or --token-file"},
		{config{TokenFile: "t", ListenPeerURLs: own, ClusterSize: 3}, "--cluster-size needs --join"},
		{config{TokenFile: "t", ListenPeerURLs: own, Join: other, ClusterSize: -1}, "use the number of nodes"},
		{config{TokenFile: "t", InitialCluster: "default=" + own[0], Join: other}, "--join replaces --initial-cluster"},
	} {
		tt.config.InitialClusterState = cmp.Or(tt.config.InitialClusterState, driver.ClusterStateNew)
		tt.config.HeartbeatInterval, tt.config.ElectionTimeout = clusterspec.DefaultHeartbeatInterval, clusterspec.DefaultElectionTimeout
		tt.config.SnapshotCount = clusterspec.DefaultSnapshotCount
		c, err := resolve(t.TempDir(), &driver.Config{Host: pod, Name: defaultName, Cluster: tt.config})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.self.Name, " ", c.self.PeerURLs)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%+v: %s, want %s", tt.config, got, tt.want)
		}
	}
}

func TestOwnNameOnLoopback(t *testing.T) {
	for own, want := range map[string]string{
		"https://10.0.0.1:2380": "10.0.0.1:2380", "https://10.0.0.1:2390": "127.0.1.1:2380",
		"https://0.0.0.0:2380": "127.0.1.1:2380", "https://127.0.0.2:2380": "127.0.1.1:2380",
	} {
		urls, err := listen.ParseURLs([]string{own})
		n := &Node{set: &settings{listen: urls}}
		got := n.inPlaceOfLoopback([]string{"127.0.1.1:2380", "10.0.0.2:2380"})
		if got[0] != want || got[1] != "10.0.0.2:2380" || err != nil {
			t.Errorf("a node at %s asks %v: %v", own, got, err)
		}
	}
}
