package cluster

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestCallers: a member that calls is found, and the listener can be used again.
func TestCallers(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "k") // a socket's path must be short
	must(err)
	defer os.RemoveAll(dir)
	u, err := endpoint.ParseURL("unix://" + dir + "/p")
	must(err)
	l, err := listen.Listen(t.Context(), u, listen.SocketOptions{})
	must(err)
	defer l.Close()
	n := &Node{log: logrus.NewEntry(logrus.New()), id: raftlog.Identity{Cluster: 7, Node: 1}}
	n.listeners = append(n.listeners, l.(system.Listener))
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		found := make(chan []clusterspec.Member, 1)
		go func() { found <- n.callers(ctx) }()
		conn, err := grpc.NewClient("unix:"+u.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		must(err)
		for from, cluster := range map[string]string{"4": "7", "5": "8"} {
			call := metadata.AppendToOutgoingContext(ctx, headerCluster, cluster, "keelson-from", from, "keelson-to", "1", "keelson-address-bin", "unix:"+dir+"/q")
			err := conn.Invoke(call, "/keelson.raft.v1.Peers/Messages", new(emptypb.Empty), new(emptypb.Empty), grpc.WaitForReady(true))
			if status.Convert(err).Message() != "this node is starting" {
				t.Errorf("the call ends with %v", err)
			}
		}
		cancel()
		if got := <-found; len(got) != 1 || got[0].ID != 4 || !slices.Equal(addresses(got[0].PeerURLs), []string{"unix:" + dir + "/q"}) {
			t.Errorf("the callers are %+v", got)
		}
		must(conn.Close())
	}
}
