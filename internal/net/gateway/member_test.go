package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/server"
	"github.com/keelson-io/keelson/pkg/watch"
)

// onlyGeneration is data that is opened once.
type onlyGeneration struct{ server.Generation }

func (g onlyGeneration) Serving(context.Context) (server.Generation, error) { return g.Generation, nil }

func (g onlyGeneration) Newest() server.Generation { return g.Generation }

// newMember runs etcd's services over a log in memory until the test ends, and a
// gateway before them. There are leases 1 and 2.
func newMember(t testing.TB, maxRequestBytes int) *Gateway {
	t.Helper()
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	log := logrus.NewEntry(logger)
	// The member outlives t.Context: clean-ups run after that has ended.
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	responses := server.NewResponseBudget(0)
	data, err := store.Open(ctx, new(memlog.Disk).Open(nil), store.Options{Logger: log, Admit: responses.Admit})
	if err != nil {
		t.Fatal(err)
	}
	hub := watch.New(data, watch.Options{Logger: log})
	lessor := lease.New(func(ctx context.Context, id int64) error {
		_, err := data.LeaseRevoke(ctx, id)
		return err
	}, lease.Options{Logger: log})
	listener := store.Listener{OnApply: func(a store.Applied) {
		for _, l := range a.Granted {
			lessor.Granted(l.ID, l.TTL, l.Owner)
		}
		for _, id := range a.Revoked {
			lessor.Revoked(id)
		}
		hub.Publish(a.Revision, a.Events, a.NoPrev)
	}}
	api, err := server.New(server.Config{
		Data: onlyGeneration{server.Generation{Store: data, Hub: hub, Lessor: lessor}}, Responses: responses,
		ClusterID: 0xc1, MemberID: 0x8e9e05c52164694d, Name: "test",
		PeerURLs: []string{"http://localhost:2380"}, ClientURLs: []string{"http://localhost:2379"},
		MaxRequestBytes: maxRequestBytes,
		RequestTimeout:  time.Minute, // more than a busy machine takes
		Registry:        prometheus.NewRegistry(),
		Logger:          log,
	})
	if err != nil {
		t.Fatal(err)
	}
	services := grpc.NewServer(api.GRPCOptions()...)
	api.Register(services)
	api.SetReady(true)
	g := New(Config{MessageBytes: api.MaxMessageBytes()})

	running := make(chan error, 4)
	go func() { running <- data.Run(ctx, listener) }()
	go func() { running <- hub.Run(ctx) }()
	go func() { running <- lessor.Run(ctx) }()
	go func() { running <- services.Serve(g.Listener()) }()
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		api.Stop()
		services.Stop()
		api.Close()
		cancel()
		for range cap(running) {
			// The gateway's listener is closed before the gRPC server stops.
			if err := <-running; err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
				t.Errorf("stopping: %v", err)
			}
		}
	})
	for id := range int64(2) {
		if _, err := data.LeaseGrant(ctx, id+1, 60); err != nil {
			t.Fatal(err)
		}
	}
	for { // until the lessor runs, which nothing signals
		if _, err := lessor.Renew(ctx, 1); err == nil {
			return g
		} else if !errors.Is(err, lease.ErrNotPrimary) {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
}
