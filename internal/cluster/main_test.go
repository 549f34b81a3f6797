package cluster_test

import (
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 1 << 20 // each start writes the files whole
	embedtest.Spy()
	testaid.Quiet()
	liveness.Enable()
	m.Run()
}
