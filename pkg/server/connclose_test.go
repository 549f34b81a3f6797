package server

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestClosedConnectionFreesResponses: a client that exits while it receives a list does not
// keep others waiting.
func TestClosedConnectionFreesResponses(t *testing.T) {
	m, budget := startLarge(t, listBytes)
	budget.ttl = time.Hour
	stall(short(t), t, m, pb.KV_Range_FullMethodName, everything)
	wantSoon(t, "held", func() int64 { return min(budget.held.Load(), 1) }, 1)
	_ = m.conn.Close()
	wantSoon(t, "held", budget.held.Load, 0)
}
