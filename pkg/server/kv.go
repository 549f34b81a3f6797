package server

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/store"
)

// kvServer is the gRPC KV service. Range and RangeStream are in range.go.
type kvServer struct {
	*Server
	pb.UnsafeKVServer // a method that is new in etcd fails to compile
}

// register is pb.RegisterKVServer with serveRange as the handler of Range, because the
// generated handler can only return a protobuf message.
func (s *kvServer) register(g grpc.ServiceRegistrar) {
	info := &grpc.UnaryServerInfo{Server: s, FullMethod: pb.KV_Range_FullMethodName}
	handler := grpc.UnaryHandler(s.serveRange)
	desc := pb.KV_ServiceDesc
	desc.Methods = slices.Clone(desc.Methods)
	at := slices.IndexFunc(desc.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == "Range" })
	desc.Methods[at].Handler = func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		r := new(pb.RangeRequest)
		if err := decode(r); err != nil {
			return nil, err
		}
		return intercept(ctx, r, info, handler)
	}
	g.RegisterService(&desc, s)
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if err := s.checkSize(r); err != nil {
		return nil, err
	}
	resp, err := callWrite(ctx, s.Server, Store.Put, r)
	return respond(ctx, s.Server, resp, err)
}

func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	if err := s.checkSize(r); err != nil {
		return nil, err
	}
	resp, err := callWrite(ctx, s.Server, Store.DeleteRange, r)
	return respond(ctx, s.Server, resp, err)
}

func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, s.cfg.MaxTxnOps); err != nil {
		return nil, err
	}
	resp, err := s.runTxn(ctx, r)
	if err == nil {
		s.reads.inTxns.Add(rangesOf(resp))
	}
	return respond(ctx, s.Server, resp, err)
}

func (s *kvServer) runTxn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	switch readOnly, serializable := classifyTxn(r); {
	case !readOnly:
		if err := s.checkSize(r); err != nil {
			return nil, err
		}
		return callWrite(ctx, s.Server, Store.Txn, r)
	case !serializable:
		if err := s.fence(ctx); err != nil {
			return nil, err
		}
	}
	return callStore(ctx, s.Server, Store.ReadTxn, r)
}

// Compact waits as long as the client does if the compaction is physical: that may take
// long in a large store.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	bounded, cancel := s.withWriteTimeout(ctx)
	defer cancel()
	resp, err := callWrite(bounded, s.Server, Store.Compact, &pb.CompactionRequest{Revision: r.Revision})
	if err == nil && r.Physical {
		err = s.awaitDeletion(ctx, r.Revision)
	}
	return respond(ctx, s.Server, resp, err)
}

// awaitDeleted waits, after a physical compaction that the leader has answered, until this
// node has deleted the records, too: its client looks at the size of this node next.
func awaitDeleted(ctx context.Context, s *Server, req any) error {
	r := req.(*pb.CompactionRequest)
	if !r.Physical {
		return nil
	}
	return toStatus(ctx, s.awaitDeletion(ctx, r.Revision))
}

// awaitDeletion waits until the records that a compaction frees are deleted. If the data is opened again, the next
// generation continues that work.
func (s *Server) awaitDeletion(ctx context.Context, revision int64) error {
	for {
		g, err := s.data.Serving(ctx)
		if err != nil {
			return err
		}
		if s.lostSinceArrival(ctx) { // the compaction itself may be gone
			return errLostWrites
		}
		err = g.Store.Deleted(ctx, revision)
		if !errors.Is(err, store.ErrStopped) || !s.awaitAttempt(ctx) {
			return err
		}
	}
}
