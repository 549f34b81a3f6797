package embed_test

import (
	"testing"

	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 1 << 20 // each start of a node writes the files whole
	liveness.Enable()
	f := &embed.Fixture
	f.Config, f.Joining, f.Configs, f.WithPeerTLS = embedtest.Config, embedtest.Joining, embedtest.Configs, embedtest.WithPeerTLS
	f.Start = func(t *testing.T, cfg embed.Config) (*embed.Server, *test.Hook) {
		t.Helper()
		n := embedtest.Start(t, cfg)
		return n.Server, n.Log
	}
	m.Run()
}
