package raftpeer

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// ClusterInfo describes a cluster to a node that wants to join it.
type ClusterInfo struct {
	Cluster uint64 `json:"cluster"`
	Members any    `json:"members"`
	Origin  string `json:"origin,omitempty"`
	End     LogEnd `json:"end,omitzero"` // of the node that answers; older versions omit it
}

// LogEnd is the last entry of a Raft log.
type LogEnd struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// After reports whether e is more up to date than other, by Raft's rule for elections.
func (e LogEnd) After(other LogEnd) bool {
	return e.Term > other.Term || e.Term == other.Term && e.Index > other.Index
}

// AskCluster describes the cluster of the node at address, and decodes its member list into
// members, a pointer. linearizable is passed to Membership.Members.
func (c Caller) AskCluster(ctx context.Context, address string, linearizable bool, members any) (ClusterInfo, error) {
	conn, err := dial(c.Host, []string{address}, recording(c.Credentials))
	if err != nil {
		return ClusterInfo{}, err
	}
	defer conn.Close()
	question, answer := new(wrapperspb.BytesValue), new(wrapperspb.BytesValue)
	if !linearizable {
		question.Value = []byte(asKnown)
	}
	if err := conn.Invoke(ctx, clusterMethod, question, answer); err != nil {
		return ClusterInfo{}, err
	}
	info := ClusterInfo{Members: members}
	if err := json.Unmarshal(answer.Value, &info); err != nil {
		return ClusterInfo{}, fmt.Errorf("%s sent an answer that cannot be decoded: %w", address, err)
	}
	return info, nil
}

// asKnown asks for the members that the node knows.
const asKnown = "as known"

// answerCluster serves AskCluster.
func (ps *Peers) answerCluster(ctx context.Context, decode func(any) error) (any, error) {
	question := new(wrapperspb.BytesValue)
	if err := decode(question); err != nil {
		return nil, err
	}
	members, err := ps.local().Members(ctx, string(question.Value) != asKnown)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	data, err := json.Marshal(ClusterInfo{Cluster: ps.opt.Cluster, Members: members, Origin: ps.local().Origin(), End: ps.local().End()})
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return wrapperspb.Bytes(data), nil
}

// SendMember passes member, which describes this node, to Membership.Publish on the leader.
// conn is the connection to the leader.
func SendMember(ctx context.Context, ps *Peers, conn *grpc.ClientConn, leader uint64, member any) error {
	return Invoke(ps.outgoing(ctx, leader), conn, publishMethod, member, nil)
}

// answerPublish serves SendMember.
func (ps *Peers) answerPublish(ctx context.Context, decode func(any) error) (any, error) {
	from, err := ps.check(ctx)
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	request := new(wrapperspb.BytesValue)
	if err := decode(request); err != nil {
		return nil, err
	}
	var m struct{ ID uint64 }
	if err := json.Unmarshal(request.Value, &m); err != nil || m.ID != from {
		return nil, status.Errorf(codes.InvalidArgument, "node %x must send its own name and URLs, and sent something else: %v", from, err)
	}
	if err := ps.local().Publish(ctx, request.Value); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return new(wrapperspb.BytesValue), nil
}

// Refusal returns the status for a request with these headers that is rejected before it
// reaches ps. A removed node must still learn of its removal: with other removed nodes it
// might otherwise continue the cluster that ForceNewCluster has left.
func (ps *Peers) Refusal(headers metadata.MD, why error) error {
	from, err := ps.check(metadata.NewIncomingContext(context.Background(), headers))
	if err == nil {
		if removed := ps.local().Removed(from); removed != nil {
			return status.Error(removedCode, removed.Error())
		}
	}
	return status.Error(codes.PermissionDenied, why.Error())
}

// Caller returns the node that has made the call of ctx. It reports false unless the call
// names this node and its cluster.
func (ps *Peers) Caller(ctx context.Context) (id uint64, ok bool) {
	id, err := ps.check(ctx)
	return id, err == nil
}
