package raftlog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// clusterInfo describes a cluster to a node that wants to join it.
type clusterInfo struct {
	Cluster uint64   `json:"cluster"`
	Members []Member `json:"members"`
}

// AskCluster asks the node at address, in the form of Peers.Set, for its cluster and
// the members. If certain is set, the members are those that a majority knows. Else
// they are those that the node knows, which needs no majority.
func AskCluster(ctx context.Context, address string, creds credentials.TransportCredentials, certain bool) (cluster uint64, members []Member, err error) {
	conn, err := dial([]string{address}, remembering(creds))
	if err != nil {
		return 0, nil, err
	}
	defer conn.Close()
	question, answer := new(wrapperspb.BytesValue), new(wrapperspb.BytesValue)
	if !certain {
		question.Value = []byte(asKnown)
	}
	if err := conn.Invoke(ctx, clusterMethod, question, answer); err != nil {
		return 0, nil, err
	}
	var info clusterInfo
	if err := json.Unmarshal(answer.Value, &info); err != nil {
		return 0, nil, fmt.Errorf("%s sent an answer that cannot be decoded: %w", address, err)
	}
	return info.Cluster, info.Members, nil
}

// asKnown asks for the members that the node knows.
const asKnown = "as known"

// answerCluster is the other side of AskCluster. Nodes that are behind may not
// know the newest member.
func (ps *Peers) answerCluster(ctx context.Context, decode func(any) error) (any, error) {
	question := new(wrapperspb.BytesValue)
	if err := decode(question); err != nil {
		return nil, err
	}
	log := ps.log.Load()
	if string(question.Value) != asKnown {
		if _, err := log.Head(ctx); err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	data, err := json.Marshal(clusterInfo{Cluster: ps.opt.Cluster, Members: log.Members().Members})
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return wrapperspb.Bytes(data), nil
}

// Publish makes the name and the client URLs of m, this node, known to the
// cluster.
func (ps *Peers) Publish(ctx context.Context, m Member) error {
	log := ps.log.Load()
	s := log.Status()
	if s.Leads {
		return log.publish(ctx, m)
	}
	conn := ps.Conn(s.Leader)
	if conn == nil {
		return ErrNotLeader
	}
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return conn.Invoke(ps.outgoing(ctx, s.Leader), publishMethod, wrapperspb.Bytes(data), new(wrapperspb.BytesValue))
}

// answerPublish is the other side of Publish.
func (ps *Peers) answerPublish(ctx context.Context, decode func(any) error) (any, error) {
	from, err := ps.check(ctx)
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	request := new(wrapperspb.BytesValue)
	if err := decode(request); err != nil {
		return nil, err
	}
	var m Member
	if err := json.Unmarshal(request.Value, &m); err != nil || m.ID != from {
		return nil, status.Errorf(codes.InvalidArgument, "node %x must send its own name and URLs, and sent something else: %v", from, err)
	}
	if err := ps.log.Load().publish(ctx, m); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return new(wrapperspb.BytesValue), nil
}

// Refusal returns the status for a request with these headers that is turned away before it
// reaches ps. A removed node must still learn of its removal: with other removed nodes it
// might otherwise continue the cluster that ForceNewCluster has left.
func (ps *Peers) Refusal(headers metadata.MD, why error) error {
	from, err := ps.check(metadata.NewIncomingContext(context.Background(), headers))
	if err == nil && slices.Contains(ps.log.Load().Members().Removed, from) {
		return status.Error(removedCode, ErrRemoved.Error())
	}
	return status.Error(codes.PermissionDenied, why.Error())
}

// Caller returns the node that has made the call of ctx. It reports false unless the call
// names this node and its cluster.
func (ps *Peers) Caller(ctx context.Context) (id uint64, ok bool) {
	id, err := ps.check(ctx)
	return id, err == nil
}
