package cluster_test

import (
	"context"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 1 << 20 // each start writes the files whole
	registry.All[0] = spyDriver{}
	testaid.Quiet()
	liveness.Enable()
	m.Run()
}

// testServer is a running server, with both sides of the contract between it and its node.
type testServer struct {
	*embed.Server
	cfg   embed.Config
	owner driver.Server
	node  *cluster.Node // nil for a single server
	id    uint64        // of the node
}

type serverKey struct{}

// launch is embed.Start.
func launch(ctx context.Context, cfg embed.Config) (s *testServer, err error) {
	s = &testServer{cfg: cfg}
	if s.Server, err = embed.Start(context.WithValue(ctx, serverKey{}, s), cfg); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *testServer) store(t *testing.T) *store.Store {
	t.Helper()
	st, err := s.owner.Serving(t.Context())
	testaid.Must(t, err)
	return st
}

// spyDriver opens data directories as usual, and fills in the testServer that launch is starting.
type spyDriver struct{ datadir.Driver }

func (d spyDriver) Place(text, dir string) (driver.Location, error) {
	at, err := d.Driver.Place(text, dir)
	return spyLocation{at}, err
}

type spyLocation struct{ driver.Location }

func (l spyLocation) Open(ctx context.Context, cfg *driver.Config, owner driver.Server) (driver.Backend, error) {
	backend, err := l.Location.Open(ctx, cfg, owner)
	if s, ok := ctx.Value(serverKey{}).(*testServer); ok && err == nil {
		s.owner = owner
		if s.node, ok = backend.(*cluster.Node); ok {
			_, s.id = s.node.IDs()
		}
	}
	return backend, err
}
