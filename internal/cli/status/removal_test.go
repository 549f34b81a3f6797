package status

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
)

// removalAt returns a removal whose endpoint is s.
func removalAt(t *testing.T, s *grpc.Server) *removal {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	m := &removal{cmd: new(cobra.Command), prober: &probe.Prober{Timeout: time.Minute}}
	m.cmd.SetOut(io.Discard)
	m.cmd.SetErr(io.Discard)
	m.prober.Config.Endpoints = []string{"http://" + l.Addr().String()}
	return m
}

type etcd struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedKVServer
}

func (etcd) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: 1}, Leader: 1}, nil
}

func (etcd) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{MemberId: 1}}, nil
}

// After a node has left, its socket is gone, and the default endpoint may lead to an etcd.
func TestRemovalRefusesEtcdByDefault(t *testing.T) {
	s := grpc.NewServer()
	pb.RegisterMaintenanceServer(s, etcd{})
	pb.RegisterKVServer(s, etcd{})
	m := removalAt(t, s)
	for _, m.defaulted = range []bool{true, false} {
		err := m.try(t.Context())
		if refused := errors.Is(err, config.ErrUsage) && strings.Contains(err.Error(), "is not keelson"); refused != m.defaulted {
			t.Errorf("defaulted is %t: %v", m.defaulted, err)
		}
	}
}

// A server that does not answer in time may be healthy, behind a slow link or login.
func TestSlowServer(t *testing.T) {
	m := removalAt(t, grpc.NewServer())
	m.prober.Timeout = time.Nanosecond
	if r, _ := m.prober.Report(t.Context()); !strings.Contains(r.Text(), "slow") || !strings.Contains(r.Text(), "--timeout") {
		t.Errorf("status says: %s", r.Text())
	}
	if first, _ := errors.AsType[transient](m.try(t.Context())); !first.patient {
		t.Errorf("the removal would give up before --timeout: %v", first.error)
	}
	if m.prober.Timeout <= time.Nanosecond {
		t.Error("the next attempt gets no more time")
	}
}

func TestSharedName(t *testing.T) {
	lookup := func(_ context.Context, _, host string) ([]netip.Addr, error) {
		second := map[string]string{"all": "10.0.0.2", "dual": "fd00::1", "twice": "::ffff:10.0.0.1"}[host]
		return []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr(second)}, nil
	}
	for endpoint, want := range map[string]bool{"all:1": true, "https://all:1/": true, "dual:1": false, "twice:1": false, "unix://all:1": false} {
		if got := isShared(t.Context(), lookup, endpoint); got != want {
			t.Errorf("%s: %t", endpoint, got)
		}
	}
}

func TestRemovalRefusesTwoClusters(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{{ID: "1", Name: "a"}}, Problems: []health.Problem{{Code: "other-cluster"}}}
	for _, name := range []string{"a", "b"} {
		_, err := (&removal{name: name}).find(r, roster.Roster{})
		if err == nil || !strings.Contains(err.Error(), "only one cluster") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRemovalOfWitness(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{{ID: "1", Name: "a", Witness: &health.Witness{Location: "/mnt/w"}}}}
	for name, want := range map[string]bool{"witness": true, "/mnt/w/": true, "b": false} {
		_, err := (&removal{prober: new(probe.Prober), name: name}).find(r, roster.Roster{})
		if !errors.Is(err, config.ErrUsage) || strings.Contains(err.Error(), "--witness=none") != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
