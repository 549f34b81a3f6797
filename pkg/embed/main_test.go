package embed

import (
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

// Each start of a node writes the files of its Raft log whole, so tests use small ones.
var realSegment, smallSegment int64 = wal.SegmentSizeBytes, 1 << 20

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = smallSegment
	m.Run()
}
