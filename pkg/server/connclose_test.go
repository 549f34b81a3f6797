package server

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestClosedConnectionFreesResponses: a client that exits while it receives a list does not
// keep others waiting.
func TestClosedConnectionFreesResponses(t *testing.T) {
	m, budget := startLarge(t, listBytes)
	budget.ttl = time.Hour
	stall(testaid.Context(t), t, m, pb.KV_Range_FullMethodName, everything)
	wantSoon(t, "held", func() int64 { return min(budget.held.Load(), 1) }, 1)
	_ = m.conn.Close()
	wantSoon(t, "held", budget.held.Load, 0)
}
