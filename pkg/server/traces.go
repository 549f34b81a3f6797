package server

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/cluster/forward"
)

// A traced request has these spans. The first two have etcd's names and attributes.
//
//	etcdserverpb.KV/Put     from the headers of the request to the last byte of the response
//	└ put                   has the key as an attribute, but never a value
//	  ├ queue, evaluate, append, catch_up, fence, read_values, response_memory
//	  └ forward             the leader continues the trace with etcdserverpb.KV/Put

// newTraceHandler returns the handler that starts the span of each gRPC request. The streams
// between nodes have none: they last as long as a node runs. For roots see
// Config.TraceRoots.
func newTraceHandler(provider trace.TracerProvider, roots bool) stats.Handler {
	return &traceHandler{Handler: otelgrpc.NewServerHandler(
		otelgrpc.WithTracerProvider(provider),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithFilter(func(info *stats.RPCTagInfo) bool { return methods[info.FullMethodName] != nil }),
	), roots: roots}
}

// traceHandler calls OpenTelemetry's handler only for requests that may be traced. That
// handler costs nearly as much for the others, and also counts metrics that nobody reads.
type traceHandler struct {
	stats.Handler
	roots bool
}

// TagRPC implements stats.Handler.
func (h *traceHandler) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	if header := metadata.ValueFromIncomingContext(ctx, tracing.ParentKey); len(header) > 0 {
		ctx = tracing.WithParent(ctx, header[0])
	}
	if parent := trace.SpanContextFromContext(ctx); parent.IsSampled() || !parent.IsValid() && h.roots {
		plain := *info
		plain.FullMethodName = forward.PlainMethod(info.FullMethodName)
		return h.Handler.TagRPC(ctx, &plain)
	}
	return ctx
}

// HandleRPC implements stats.Handler.
func (h *traceHandler) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if tracing.On(ctx) {
		h.Handler.HandleRPC(ctx, s)
	}
}

// traceForwarded starts the span of a request that another node has sent in a frame, if
// the request is traced there. It looks like the span of a gRPC call.
func (s *Server) traceForwarded(ctx context.Context, m *method) (context.Context, trace.Span) {
	if s.cfg.Traces == nil || !trace.SpanContextFromContext(ctx).IsRemote() {
		return ctx, noop.Span{}
	}
	name := strings.TrimPrefix(m.name, "/")
	return s.cfg.Traces.Tracer(tracing.Scope).Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer),
		trace.WithAttributes(attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.method", name)))
}

// traceRequest starts the span that etcd has for req, if the request of ctx is traced.
func traceRequest(ctx context.Context, req any) (context.Context, trace.Span) {
	if !tracing.On(ctx) {
		return ctx, noop.Span{}
	}
	name, attributes := spanOf(req)
	if name == "" {
		return ctx, noop.Span{}
	}
	ctx, span := tracing.Start(ctx, name)
	span.SetAttributes(attributes...)
	return ctx, span
}

// spanOf returns the name and the attributes of etcd's span for req. The name is empty
// if etcd has no such span.
func spanOf(req any) (string, []attribute.KeyValue) {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return "range", []attribute.KeyValue{
			keyAttribute("range_begin", r.Key), keyAttribute("range_end", r.RangeEnd),
			attribute.Int64("rev", r.Revision), attribute.Int64("limit", r.Limit),
			attribute.Bool("count_only", r.CountOnly), attribute.Bool("keys_only", r.KeysOnly),
		}
	case *pb.PutRequest:
		return "put", []attribute.KeyValue{keyAttribute("key", r.Key)}
	case *pb.DeleteRangeRequest:
		return "delete_range", []attribute.KeyValue{keyAttribute("range_begin", r.Key), keyAttribute("range_end", r.RangeEnd)}
	case *pb.TxnRequest:
		return "txn", describeTxn(r)
	case *pb.CompactionRequest:
		return "compact", []attribute.KeyValue{attribute.Bool("is_physical", r.Physical), attribute.Int64("rev", r.Revision)}
	case *pb.LeaseGrantRequest:
		return "lease_grant", []attribute.KeyValue{attribute.Int64("id", r.ID), attribute.Int64("ttl", r.TTL)}
	case *pb.LeaseRevokeRequest:
		return "lease_revoke", []attribute.KeyValue{attribute.Int64("id", r.ID)}
	case *pb.LeaseKeepAliveRequest:
		return "lease_renew", []attribute.KeyValue{attribute.Int64("id", r.ID)}
	case *pb.WatchCreateRequest:
		return "watch", []attribute.KeyValue{
			keyAttribute("key", r.Key), keyAttribute("range_end", r.RangeEnd),
			attribute.Int64("start_rev", r.StartRevision), attribute.Bool("progress_notify", r.ProgressNotify),
			attribute.Bool("prev_kv", r.PrevKv), attribute.Bool("fragment", r.Fragment),
		}
	}
	return "", nil
}

// tracedKeyBytes bounds the keys in attributes: spans wait in memory until they are exported.
const tracedKeyBytes = 1 << 10

// keyAttribute returns the attribute for a key. OpenTelemetry cannot export spans with text that is
// not valid UTF-8, so such bytes are escaped.
func keyAttribute(name string, key []byte) attribute.KeyValue {
	return attribute.String(name, asLabel(string(key[:min(len(key), tracedKeyBytes)])))
}

// describeTxn returns etcd's attributes of a transaction. They name only the first keys:
// transactions of kube-apiserver have one key.
func describeTxn(r *pb.TxnRequest) []attribute.KeyValue {
	var compared, key []byte
	for _, c := range r.Compare {
		if compared = c.GetKey(); len(compared) > 0 {
			break
		}
	}
	kind, lease := "", int64(-1)
	for _, op := range r.Success {
		opKey, opKind := describeOp(op)
		if kind == "" {
			kind = opKind
		}
		if len(key) == 0 {
			key = opKey
		}
		if put := op.GetRequestPut(); put != nil && lease < 0 {
			lease = put.Lease
		}
	}
	return []attribute.KeyValue{
		keyAttribute("compare_first_key", compared), keyAttribute("success_first_key", key),
		attribute.String("success_first_type", kind), attribute.Int64("success_first_lease", lease),
		attribute.Int("compare_len", len(r.Compare)), attribute.Int("success_len", len(r.Success)),
		attribute.Int("failure_len", len(r.Failure)), attribute.Bool("read_only", isReadOnly(r)),
	}
}

func describeOp(op *pb.RequestOp) (key []byte, kind string) {
	switch r := op.GetRequest().(type) {
	case *pb.RequestOp_RequestPut:
		return r.RequestPut.GetKey(), "put"
	case *pb.RequestOp_RequestRange:
		return r.RequestRange.GetKey(), "range"
	case *pb.RequestOp_RequestDeleteRange:
		return r.RequestDeleteRange.GetKey(), "delete_range"
	case *pb.RequestOp_RequestTxn:
		return nil, "txn"
	}
	return nil, ""
}
