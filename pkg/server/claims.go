package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/pkg/watch"
)

// claims is the common part of the Lock and Election services. A claim is a key
//
//	<name>/<lease in hexadecimal>
//
// and the oldest claim to a name holds the name. Clients of etcd's own concurrency
// package use the same keys, so both ways can be mixed.
type claims struct {
	*Server
	kv    *kvServer
	lease *leaseServer
}

func newClaims(s *Server) claims {
	return claims{s, &kvServer{Server: s}, &leaseServer{Server: s}}
}

// txn runs a write transaction, on the leader in a cluster.
func (s *claims) txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return callInternal(ctx, s.Server, pb.KV_Txn_FullMethodName, r, s.kv.Txn)
}

// read is a linearizable range, which every node answers.
func (s *claims) read(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return callInternal(ctx, s.Server, pb.KV_Range_FullMethodName, r, s.kv.Range)
}

// claimTTL is the time to live, in seconds, of the lease that a caller without a lease
// gets.
const claimTTL = 60

// These errors have the texts of etcd's concurrency package. Clients get them with the
// code Unknown, and all other errors of these services too, except Unavailable: in etcd
// these services use a client, whose errors have no gRPC code.
var (
	errSessionExpired = errors.New("mutex: session is expired")
	errNotLeader      = errors.New("election: not leader")
	errNoLeader       = errors.New("election: no leader")
	errNoLeaderField  = errors.New(`"leader" field must be provided`)
)

// errCompacted: the revision to follow from is compacted.
var errCompacted = errors.New("the revision to follow from is compacted")

// claim is a key that was made or found.
type claim struct {
	name, key []byte
	lease     int64
	revision  int64 // at which the key was created
	value     []byte
	created   bool // this call has made it
	first     bool // there is no older claim
	header    *pb.ResponseHeader
}

// claimRange returns the range of all claims to name.
func claimRange(name []byte) (key, end []byte) {
	key = append(append(make([]byte, 0, len(name)+1), name...), '/')
	end = append([]byte(nil), key...)
	end[len(end)-1]++
	return key, end
}

// leaseOr returns lease, or a new one if lease is 0.
func (s *claims) leaseOr(ctx context.Context, lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	resp, err := callInternal(ctx, s.Server, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{TTL: claimTTL}, s.lease.LeaseGrant)
	if err != nil {
		return 0, err
	}
	return resp.ID, nil
}

// claim adds a claim to name, unless lease has one already.
func (s *claims) claim(ctx context.Context, name []byte, lease int64, value []byte) (*claim, error) {
	lease, err := s.leaseOr(ctx, lease)
	if err != nil {
		return nil, err
	}
	prefix, end := claimRange(name)
	key := fmt.Appendf(prefix[:len(prefix):len(prefix)], "%x", lease)
	oldest := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
		Key: prefix, RangeEnd: end, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND, Limit: 1,
	}}}
	// This is not under ctx: if the caller is gone, the claim must be known, so that it can
	// be withdrawn.
	req := &pb.TxnRequest{
		Compare: createdAt(key, 0),
		Success: []*pb.RequestOp{put(key, value, lease), oldest},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}, oldest},
	}
	resp, err := s.txn(context.WithoutCancel(ctx), req)
	for errors.Is(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail) && ctx.Err() == nil {
		resp, err = s.txn(context.WithoutCancel(ctx), req) // a second claim with the same lease changes nothing
	}
	if err != nil {
		return nil, err
	}
	c := &claim{name: name, key: key, lease: lease, revision: resp.Header.Revision, value: value, created: resp.Succeeded, header: resp.Header}
	if !c.created {
		kv := resp.Responses[0].GetResponseRange().Kvs[0]
		c.revision, c.value = kv.CreateRevision, kv.Value
	}
	c.first = resp.Responses[1].GetResponseRange().Kvs[0].CreateRevision == c.revision
	if err := ctx.Err(); err != nil {
		if c.created {
			s.release(ctx, c)
		}
		return nil, toStatus(ctx, err)
	}
	return c, nil
}

// release deletes a claim whose caller will never learn of it, also if lost writes have ended its wait.
func (s *claims) release(ctx context.Context, c *claim) {
	_, err := s.txn(auth.Internal(despiteLoss(context.WithoutCancel(ctx))), &pb.TxnRequest{
		Compare: createdAt(c.key, c.revision),
		Success: []*pb.RequestOp{del(c.key)},
	})
	if err != nil {
		s.log.WithError(err).WithField("lease", c.lease).Warn("cannot delete the lock or election key of a disconnected client: the key stays until its lease ends")
	}
}

// wait waits until all claims that are older than c have ended.
func (s *claims) wait(ctx context.Context, c *claim) error {
	prefix, end := claimRange(c.name)
	for {
		resp, err := s.read(ctx, &pb.RangeRequest{
			Key: prefix, RangeEnd: end, MaxCreateRevision: c.revision - 1, KeysOnly: true,
			SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND, Limit: 1,
		})
		if err != nil || len(resp.Kvs) == 0 {
			return err
		}
		// Only the next older claim is watched, so that the end of a claim wakes one waiter.
		err = s.watchKeys(ctx, resp.Kvs[0].Key, nil, resp.Header.Revision+1, func(r watch.Response) (bool, error) {
			for _, ev := range r.Events {
				if ev.Type == mvccpb.Event_DELETE {
					return true, nil
				}
			}
			return false, nil
		}, auth.Access{Key: prefix, End: end}, auth.Access{Key: c.key, Write: true})
		if err != nil && !errors.Is(err, errCompacted) {
			return err
		}
	}
}

// watchKeys calls see with the changes to [key, end), starting at revision from, until see
// is done or fails. It returns errCompacted if changes are missing. It also fails once the
// caller loses read permission on the keys, or one of the permissions in also.
func (s *claims) watchKeys(ctx context.Context, key, end []byte, from int64, see func(watch.Response) (done bool, err error), also ...auth.Access) error {
	user, allowed, err := s.authorizeWatch(ctx, &pb.WatchCreateRequest{Key: key, RangeEnd: end}, also...)
	if err != nil {
		return err
	}
	stream := s.newStream()
	defer stream.Close()
	stream.Create(watch.Request{User: user, Allowed: allowed, Key: key, End: end, StartRevision: from})
	for {
		for resp, ok := stream.Pop(); ok; resp, ok = stream.Pop() {
			switch {
			case resp.Canceled && resp.CancelReason != "": // trying again would not help
				return cmp.Or(allowed(), status.Error(codes.ResourceExhausted, resp.CancelReason))
			case resp.Canceled:
				return errCompacted
			}
			if done, err := see(resp); done || err != nil {
				return err
			}
		}
		select {
		case <-stream.Wake():
		case <-ctx.Done():
			return toStatus(ctx, ctx.Err())
		case <-stream.Done():
			return rpctypes.ErrGRPCStopped
		case <-s.stopping:
			return rpctypes.ErrGRPCStopped
		}
	}
}

// toClientError converts err into what etcd's services return. They use a client without
// gRPC, so the errors of etcd lose their code.
func toClientError(err error) error {
	if codeOf(err) == codes.Unavailable {
		return err // the caller must learn that it may try again, or elsewhere
	}
	return rpctypes.Error(err)
}

func createdAt(key []byte, revision int64) []*pb.Compare {
	return []*pb.Compare{{
		Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}}
}

func put(key, value []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value, Lease: lease}}}
}

func del(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
}
