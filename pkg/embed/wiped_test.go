package embed

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// TestWipedFirstNode: the first node of a grown cluster starts empty, under its old IDs. It
// takes no writes from other nodes, and stops when it hears of one. With its data back, the
// cluster works again.
func TestWipedFirstNode(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	first, second := nodeConfig(dir, 1, ClusterStateNew, 1), nodeConfig(dir, 2, ClusterStateExisting, 1, 2)
	nodes := readyNodes(t, first)
	if _, err := nodes[0].client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p2"}); err != nil {
		t.Fatal(err)
	}
	nodes = append(nodes, readyNodes(t, second)...)
	nodes[1].write(t, "k")
	closeNodes(t, nodes...)
	if err := os.Rename(first.DataDir, dir+"/unmounted"); err != nil {
		t.Fatal(err)
	}

	guarded := first
	guarded.Cluster.InitialClusterState = ClusterStateExisting
	refusedStart(t, guarded, "names no other node")

	logger, _ := test.NewNullLogger()
	first.Logger = logrus.NewEntry(logger)
	empty, err := Start(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	defer empty.Close()
	awaitReady(t, empty)
	conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := pb.NewKVClient(conn).Put(timeout(t), &pb.PutRequest{Key: []byte("lost")}); status.Code(err) != codes.Unavailable {
		t.Errorf("a write on the peer port: %v", err)
	}
	other := startNode(t, second)
	select {
	case <-empty.Done():
	case <-timeout(t).Done():
		t.Fatal("the empty node keeps running")
	}
	if err := empty.Close(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "check --data-dir") {
		t.Errorf("the empty node stops with %v", err)
	}

	if err := errors.Join(os.RemoveAll(first.DataDir), os.Rename(dir+"/unmounted", first.DataDir)); err != nil {
		t.Fatal(err)
	}
	back := readyNodes(t, guarded)[0]
	awaitReady(t, other.Server)
	for _, n := range []clusterNode{back, other} {
		if got, err := n.client.Get(timeout(t), "k"); err != nil || got.Count != 1 {
			t.Errorf("%v, %v", got, err)
		}
	}
	closeNodes(t, back, other)
}
