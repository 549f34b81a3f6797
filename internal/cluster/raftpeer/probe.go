package raftpeer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// Probe asks a peer for its report, on the connection for entries. A probe is a ping that is not
// empty. An older version answers it like any ping, and the report is then nil.
func Probe(ctx context.Context, ps *Peers, probe slowleader.Probe) (*slowleader.Report, error) {
	conn := ps.Conn(probe.To)
	if conn == nil {
		return nil, fmt.Errorf("node %x has no address", probe.To)
	}
	answer := new(wrapperspb.BytesValue)
	err := conn.Invoke(ps.outgoing(ctx, probe.To), pingMethod, wrapperspb.Bytes(make([]byte, 1+probe.Bytes)), answer)
	if err != nil || len(answer.Value) <= 1 {
		return nil, err
	}
	report := new(slowleader.Report)
	return report, json.Unmarshal(answer.Value, report)
}

// answerProbe pads the answer to a trial, because a link may drop large packets in one direction.
func (ps *Peers) answerProbe(ctx context.Context, node Raft, size int) ([]byte, error) {
	if _, err := ps.check(ctx); err != nil {
		return nil, err
	}
	report, err := json.Marshal(node.Report())
	return append(report, bytes.Repeat([]byte{' '}, min(size, slowleader.TrialBytes))...), err
}

// ControlConn is Conn for a small call that must not wait behind entries or a snapshot.
func (ps *Peers) ControlConn(id uint64) *grpc.ClientConn {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.peers[id]; p != nil {
		return p.others.conn
	}
	return nil
}
