package embed

import (
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/cluster/liveness"
)

// Each start of a node writes the files of its Raft log whole, so tests use small ones.
var realSegment, smallSegment int64 = wal.SegmentSizeBytes, 1 << 20

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = smallSegment
	liveness.Enable()
	m.Run()
}
