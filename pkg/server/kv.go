package server

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/pkg/store"
)

// kvServer is the gRPC KV service.
type kvServer struct {
	*Server
	pb.UnsafeKVServer // a method that is new in etcd fails to compile
}

// fenceReads waits for a fence, unless all reads are serializable. Only the fence has a
// timeout: a large result may take long on a slow disk, or with a client that receives
// slowly.
func (s *kvServer) fenceReads(ctx context.Context, reads ...*pb.RangeRequest) error {
	for _, r := range reads {
		if !r.Serializable {
			return s.fence(ctx)
		}
	}
	return nil
}

func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp, pairs, err := s.pairs(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Kvs = pairs.Messages()
	return resp, nil
}

// pairs is Range, but returns the key-value pairs separately from the response.
func (s *kvServer) pairs(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, store.Pairs, error) {
	if err := checkRange(r); err != nil {
		return nil, store.Pairs{}, err
	}
	if r.Revision > 0 && isLargeRange(r) && !r.Serializable {
		return s.pairsDuringFence(ctx, r)
	}
	if err := s.fenceReads(ctx, r); err != nil {
		return nil, store.Pairs{}, err
	}
	return s.pairsNow(ctx, r)
}

// pairsNow is pairs without a fence.
func (s *kvServer) pairsNow(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, store.Pairs, error) {
	resp, pairs, err := s.rangePairs(ctx, r)
	if err != nil {
		return nil, store.Pairs{}, toStatus(ctx, err)
	}
	s.fill(resp.Header)
	return resp, pairs, nil
}

// pairsDuringFence is pairs for a range at a given revision, such as the later pages of a
// list. No write changes its pairs, so they are read while the fence waits for the
// database or for another node. The state after the fence decides the rest of the answer:
// the header, the caller's rights, and whether the revision is compacted.
func (s *kvServer) pairsDuringFence(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, store.Pairs, error) {
	data := s.data.Newest().Store
	fence, early := errgroup.WithContext(ctx)
	fence.Go(func() error { return s.fence(ctx) })
	resp, pairs, err := s.pairsNow(early, r)
	if err := fence.Wait(); err != nil {
		return nil, store.Pairs{}, err
	}
	current, compacted := data.Revision()
	if err != nil || r.Revision < compacted || data.Check(ctx) != nil || data != s.data.Newest().Store {
		return s.pairsNow(ctx, r)
	}
	resp.Header.Revision = current
	s.fill(resp.Header) // the term may have changed, too
	return resp, pairs, nil
}

// list is Range for clients. It hands a list to the codec as pairs, which are encoded
// while they are sent.
func (s *kvServer) list(ctx context.Context, req any) (any, error) {
	r := req.(*pb.RangeRequest)
	resp, pairs, err := s.pairs(ctx, r)
	if err != nil || pairs.Len() == 0 {
		return resp, err
	}
	if !isLargeRange(r) {
		return answerGet(resp, &pairs), nil
	}
	return &heldResponse{resp: resp, pairs: pairs}, nil
}

// register is pb.RegisterKVServer, with list in place of Range: the generated handler
// can return only a message.
func (s *kvServer) register(g grpc.ServiceRegistrar) {
	info := &grpc.UnaryServerInfo{Server: s, FullMethod: pb.KV_Range_FullMethodName}
	list := grpc.UnaryHandler(s.list)
	desc := pb.KV_ServiceDesc
	desc.Methods = slices.Clone(desc.Methods)
	at := slices.IndexFunc(desc.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == "Range" })
	desc.Methods[at].Handler = func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		r := new(pb.RangeRequest)
		if err := decode(r); err != nil {
			return nil, err
		}
		return intercept(ctx, r, info, list)
	}
	g.RegisterService(&desc, s)
}

func (s *kvServer) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	ctx, span := traceRequest(stream.Context(), r)
	span.SetName("range_streaming")
	defer span.End()
	if err := checkRangeStream(r); err != nil {
		return err
	}
	if err := s.fenceReads(ctx, r); err != nil {
		return err
	}
	g, err := s.data.Serving(ctx)
	if err != nil {
		return toStatus(ctx, err)
	}
	sendUncompressed(ctx)
	h := &hold{} // for one chunk at a time
	defer h.release()
	err = g.Store.RangeStream(context.WithValue(ctx, holdKey{}, h), r, func(resp *pb.RangeResponse) error {
		if resp.Header != nil {
			s.fill(resp.Header)
		}
		return stream.Send(&pb.RangeStreamResponse{RangeResponse: resp})
	})
	return toStatus(ctx, err)
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if err := s.checkSize(r); err != nil {
		return nil, err
	}
	resp, err := ask(ctx, s.data, Store.Put, r)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	s.fill(resp.Header)
	return resp, nil
}

func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	if err := s.checkSize(r); err != nil {
		return nil, err
	}
	resp, err := ask(ctx, s.data, Store.DeleteRange, r)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	s.fill(resp.Header)
	return resp, nil
}

func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, s.cfg.MaxTxnOps); err != nil {
		return nil, err
	}
	var resp *pb.TxnResponse
	var err error
	if reads, only := onlyReads(r); only {
		if err := s.fenceReads(ctx, reads...); err != nil {
			return nil, err
		}
		resp, err = ask(ctx, s.data, Store.ReadTxn, r)
	} else {
		if err := s.checkSize(r); err != nil {
			return nil, err
		}
		resp, err = ask(ctx, s.data, Store.Txn, r)
	}
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	s.fill(resp.Header)
	s.reads.inTxns.Add(rangesOf(resp))
	return resp, nil
}

// Compact waits as long as the client does if the compaction is physical: that may take
// long in a large store.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	bounded, cancel := ctx, context.CancelFunc(func() {})
	if !r.Physical {
		bounded, cancel = s.bound(ctx)
	}
	defer cancel()
	resp, err := ask(bounded, s.data, Store.Compact, r)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	s.fill(resp.Header)
	return resp, nil
}

// awaitDeleted waits, after a physical compaction that the leader has answered, until this
// node has deleted the records, too: its client looks at the size of this node next.
func awaitDeleted(ctx context.Context, s *Server, req any) error {
	r := req.(*pb.CompactionRequest)
	if !r.Physical {
		return nil
	}
	g, err := s.data.Serving(ctx)
	if err == nil {
		err = g.Store.Deleted(ctx, r.Revision)
	}
	return toStatus(ctx, err)
}
