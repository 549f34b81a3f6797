package server

import (
	"math"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// requestOverheadBytes is how much larger than MaxRequestBytes a message may be before
// gRPC refuses it.
const requestOverheadBytes = 512 << 10

// streamWorkers is how many goroutines gRPC keeps for requests. Further requests get
// new ones. A kept goroutine has already grown its stack, which otherwise takes an
// eighth of the CPU time of a put. An idle one holds about 8 KiB.
const streamWorkers = 256

// peerWorkers is streamWorkers for the peer port, where nearly all traffic is on a few long streams.
const peerWorkers = 32

// connWindowBytes is how much a client may send on a connection before gRPC has read
// it. Without a fixed size, gRPC estimates the bandwidth. For each request that arrives
// while no other is in flight, it then sends a ping, which costs a read, a write and
// the wake-ups of two goroutines. Streams keep HTTP/2's 64 KiB, and get more for a
// larger message.
const connWindowBytes = 1 << 20

// MaxMessageBytes is the largest message that the gRPC server receives.
func (s *Server) MaxMessageBytes() int { return s.cfg.MaxRequestBytes + requestOverheadBytes }

// GRPCOptions returns the options with which the gRPC server must be made: etcd's
// limits, the interceptors that count, and the handler that begins traces. Connections
// arrive with their TLS handshake done.
func (s *Server) GRPCOptions() []grpc.ServerOption {
	codec := newCodec(&s.traffic)
	codec.maxTxnOps = s.cfg.MaxTxnOps
	received := s.MaxMessageBytes()
	opts := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(received),
		grpc.RPCDecompressor(newDecompressor(received)), //nolint:staticcheck // its replacement is shared by all servers of a process
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.InitialConnWindowSize(connWindowBytes),
		grpc.MaxConcurrentStreams(s.cfg.MaxConcurrentStreams),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             s.cfg.KeepAliveMinTime,
			PermitWithoutStream: false,
		}),
		grpc.ForceServerCodecV2(codec),
		grpc.Creds(tlsPassthrough{admit: s.admitConnection}),
		grpc.ChainUnaryInterceptor(s.interceptUnary),
		grpc.ChainStreamInterceptor(s.interceptStream),
	}
	if s.cfg.Traces != nil {
		opts = append(opts, grpc.StatsHandler(newTraceHandler(s.cfg.Traces, s.cfg.TraceRoots)))
	}
	if s.cfg.KeepAliveInterval > 0 && s.cfg.KeepAliveTimeout > 0 {
		opts = append(opts, grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:    s.cfg.KeepAliveInterval,
			Timeout: s.cfg.KeepAliveTimeout,
		}))
	}
	return opts
}
