package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// records is a resolver: SRV records by service and domain, and addresses of hosts.
type records struct {
	srv   map[string][]*net.SRV
	hosts map[string]string
}

func (r records) LookupSRV(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if found := r.srv["_"+service+"._"+proto+"."+name]; found != nil {
		return "", found, nil
	}
	return "", nil, errors.New("no such record")
}

func (r records) LookupHost(_ context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	if found := r.hosts[host]; found != "" {
		return []string{found}, nil
	}
	return nil, errors.New("no such host")
}

func TestDiscover(t *testing.T) {
	defer func(before resolver) { dns = before }(dns)
	dns = records{
		srv: map[string][]*net.SRV{
			"_etcd-server-ssl._tcp.example": {{Target: "b.example.", Port: 2380}, {Target: "a.example.", Port: 2380}},
			"_etcd-server-two._tcp.example": {{Target: "a.example.", Port: 1}},
			"_etcd-server._tcp.half":        {{Target: "a.example.", Port: 1}, {Target: "gone.example.", Port: 1}},
		},
		hosts: map[string]string{"a.example": "10.0.0.1", "b.example": "10.0.0.2"},
	}
	for _, tt := range []struct{ domain, service, own, want string }{
		{"example", "", "https://10.0.0.1:2380", "b.example:2380=https://b.example:2380,n=https://a.example:2380"},
		{"example", "two", "http://a.example:1", "n=http://a.example:1"},
		{"example", "", "https://10.0.0.3:2380", "none is an address of this node: https://10.0.0.3:2380"},
		{"half", "", "http://10.0.0.1:1", "no such host"},
		{"other", "", "http://10.0.0.1:1", "no such record"},
	} {
		c := driver.ClusterConfig{DiscoverySRV: tt.domain, DiscoverySRVName: tt.service, InitialAdvertisePeerURLs: []string{tt.own}}
		err := discover(t.Context(), "n", &c)
		got := c.InitialCluster
		if err != nil {
			got = err.Error()
		} else if !strings.Contains(got, "n="+c.InitialAdvertisePeerURLs[0]) {
			t.Errorf("%+v: this node has %v", tt, c.InitialAdvertisePeerURLs)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

// TestOpenDiscovers: a new node begins with the nodes of the records.
func TestOpenDiscovers(t *testing.T) {
	defer func(before resolver) { dns = before }(dns)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := free.Addr().(*net.TCPAddr)
	_ = free.Close()
	const other = "127.0.0.9" // the node calls it, and would ask the real name server for a name
	port := uint16(at.Port)
	dns = records{
		srv:   map[string][]*net.SRV{"_etcd-server._tcp.example": {{Target: "a.example.", Port: port}, {Target: other, Port: port}}},
		hosts: map[string]string{"a.example": "127.0.0.1", other: other},
	}
	urls := []string{"http://" + at.String()}
	n, err := Open(t.Context(), t.TempDir(), &driver.Config{
		Name: "n", Logger: logrus.NewEntry(logrus.New()),
		Cluster: driver.ClusterConfig{
			DiscoverySRV: "example", InitialClusterState: driver.ClusterStateNew, InitialAdvertisePeerURLs: urls, ListenPeerURLs: urls,
			HeartbeatInterval: clusterspec.DefaultHeartbeatInterval, ElectionTimeout: clusterspec.DefaultElectionTimeout, SnapshotCount: 1,
		},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(n.first) != 2 || !strings.HasPrefix(n.self.PeerURLs[0], "http://a.example:") {
		t.Errorf("the nodes are %v, and this one is %v", n.first, n.self)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}
