// Package server implements etcd's v3 gRPC services and HTTP endpoints on a store, a
// watch hub and a lessor.
//
// This package is not a stable API: see package embed.
//
//	gRPC ─ metrics ─ validation ─┬─ KV, Maintenance ──▶ Store
//	                             ├─ Lease ───────────▶ Store, Lessor
//	                             ├─ Watch ───────────▶ Hub
//	                             └─ Lock, Election ──▶ KV, Lease, Hub
//	HTTP ─ /health /livez /readyz /version /metrics
//
// The steps of a request, and the rules of each method, are in methods.go. Requests are
// checked here as in etcd and in the same order, so that only valid ones reach the
// store. Errors become gRPC statuses here (errors.go). They have etcd's exact texts,
// from which clients rebuild their errors. Only a Cluster has statuses of its own.
// Requests for something that etcd has and keelson does not get Unimplemented, and are
// never ignored.
//
// A panic in a handler ends the process, as in etcd: the store's state could not be
// trusted afterwards, and its log makes a restart safe.
//
// # Adding an RPC
//
// etcd's source is the specification, and LeaseGrant is a good example. To find the source:
//
//	go list -m -f '{{.Dir}}' go.etcd.io/etcd/server/v3
//
// Then:
//
//  1. Write the method in its service's file, and give it a row in methods.go. If the
//     method changes data, set leader in that row.
//  2. Add its permissions to authperms.go. Add the error for unauthorized callers to
//     refusals in auth_test.go.
//  3. Check the request in validate.go, in etcd's order. Map new errors to a code and
//     etcd's message in errors.go.
//  4. Implement any new store operation in internal/store, and add it to the interface Store in
//     data.go.
//  5. Write a test in test/contract, and make it pass on a real etcd first. List the test
//     in test/claims.md.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/purge"
)

// The defaults of Config are those of etcd.
const (
	DefaultMaxRequestBytes   = 3 << 19 // 1.5 MiB
	DefaultMaxTxnOps         = 128
	DefaultQuotaBytes        = 2 << 30
	DefaultKeepAliveMinTime  = 5 * time.Second
	DefaultKeepAliveInterval = 2 * time.Hour
	DefaultKeepAliveTimeout  = 20 * time.Second
	DefaultRequestTimeout    = 7 * time.Second
	DefaultSlowRequest       = 300 * time.Millisecond
)

// storageVersion is the version of etcd's storage whose features are served.
const storageVersion = "3.7.0"

// Config says what to serve. Data and MemberID must be set. The zero value of any other
// field means its default.
type Config struct {
	Data Data

	ClusterID  uint64
	MemberID   uint64
	Name       string   // of the member
	PeerURLs   []string // shown by MemberList
	ClientURLs []string // shown by MemberList

	// ClientClusterID, if set, returns the ID for response headers instead of ClusterID.
	ClientClusterID func() uint64

	// CheckJobs, if set, returns an error while background jobs keep failing. /readyz asks
	// only about those that are essential to clients.
	CheckJobs func(essentialOnly bool) error

	// CheckWrites, if set, returns an error while this server's writes hang. Only /readyz asks: a
	// restart would not help.
	CheckWrites func() error

	// WritesRefused, if set, returns why the datastore refuses writes, or "". /readyz shows that to
	// anybody, but does not fail: reads may work, and other servers would refuse writes as well.
	WritesRefused func() string

	// BackupOverdue, if set and true, refuses writes before they have any effect. It must not block.
	BackupOverdue func() bool

	// Report, if set, returns the JSON report of keelson status. If alone is set, it covers only
	// this server. If user is not empty, it names no other user.
	Report func(ctx context.Context, alone bool, user string) ([]byte, error)

	// Purges is for keelson's own use, and may be nil.
	Purges purge.Server

	// LongerHistories, if set, returns the peer ports of the nodes whose retained history reaches
	// further back, the longest first. They answer for this node.
	LongerHistories func(context.Context) []*grpc.ClientConn

	// Version is the etcd version that clients see, by which they choose features:
	// version.Etcd.
	Version string

	// MinLeaseTTL is the shortest TTL of a lease, in seconds. Shorter ones are raised to
	// it: lease.MinTTL.
	MinLeaseTTL int64

	MaxRequestBytes      int   // of a write, 1.5 MiB
	MaxTxnOps            int   // per level, 128
	QuotaBytes           int64 // only shown to clients; 0 means 2 GiB, and negative means none
	MaxConcurrentStreams uint32

	KeepAliveMinTime  time.Duration // a client may not ping more often
	KeepAliveInterval time.Duration // the server pings idle clients; negative: never
	KeepAliveTimeout  time.Duration // clients that do not answer a ping in this time are cut off

	// Responses is the memory for large responses. The store must have been opened with its
	// Admit. nil means that responses are not counted.
	Responses *ResponseBudget

	// LargeBytes is the memory that all large requests in flight may take together: 256
	// MiB.
	LargeBytes int64

	// Open is the memory for what users keep open: connections here, and watches in the
	// hub, which must have the same Open. nil is no bound.
	Open *share.Room

	// ProgressInterval is the time between a watch's progress notifications.
	ProgressInterval time.Duration

	// RequestTimeout is how long a request without an earlier deadline may wait for the
	// log. If it is 0, that is 7 s, but a write follows its client's deadline for up to a minute,
	// and a RangeStream for as long as it lasts.
	RequestTimeout time.Duration

	// SlowRequest is how long a unary request may take before it is logged. A negative
	// value turns this off.
	SlowRequest time.Duration

	// Leader reports whether there is a leader, or what takes its place, and returns a
	// channel that is closed when the leader is lost. Clients that require a leader are
	// refused without one, and their streams end when it is lost. nil means that there
	// always is a leader.
	Leader func() (lost <-chan struct{}, ok bool)

	// Database returns the state of the shared database that holds the data, and is nil for other
	// datastores. It must not block. With it, watches and lists outlast a short absence of the leader.
	Database func() DatabaseState

	// Cluster is the cluster to which this node belongs; nil means a single member.
	Cluster Cluster

	// Relay is for keelson's own use, and may be nil.
	Relay *relay.Switch

	// Term returns the consensus term for headers; nil means that there are no peers.
	Term func() uint64

	// Registry gets the server's metrics, and /metrics shows it. If it is nil, the server
	// makes one. ExtensiveMetrics adds histograms of handling times, which cost a little
	// CPU for every request.
	Registry         *prometheus.Registry
	ExtensiveMetrics bool

	// StateRegistry, if set, also gets the metrics of the server's state, without those of each method.
	StateRegistry prometheus.Registerer

	// Traces receives the spans of requests; nil traces nothing. Without TraceRoots, only
	// requests that come with a recorded trace are traced.
	Traces     trace.TracerProvider
	TraceRoots bool

	Logger *logrus.Entry

	Auth AuthConfig

	// OtherAPIServers returns Server.APIServers of the other servers of the data. If some may be missing,
	// doubt says why, and what to do. It may be nil.
	OtherAPIServers func(context.Context) (seen []health.APIServer, doubt string)

	// WhyNotReady returns the cause for the health checks after SetReady(false), or nil for a start or stop. It may be nil.
	WhyNotReady func() error
}

func (c *Config) setDefaults() error {
	if c.Data == nil || c.MemberID == 0 {
		return errors.New("server: Config needs Data and a MemberID")
	}
	c.Version = cmp.Or(c.Version, version.Etcd)
	c.MinLeaseTTL = cmp.Or(c.MinLeaseTTL, lease.MinTTL)
	c.MaxRequestBytes = cmp.Or(c.MaxRequestBytes, DefaultMaxRequestBytes)
	c.MaxTxnOps = cmp.Or(c.MaxTxnOps, DefaultMaxTxnOps)
	c.QuotaBytes = cmp.Or(c.QuotaBytes, DefaultQuotaBytes)
	c.MaxConcurrentStreams = cmp.Or(c.MaxConcurrentStreams, math.MaxUint32)
	c.KeepAliveMinTime = cmp.Or(c.KeepAliveMinTime, DefaultKeepAliveMinTime)
	c.KeepAliveInterval = cmp.Or(c.KeepAliveInterval, DefaultKeepAliveInterval)
	c.KeepAliveTimeout = cmp.Or(c.KeepAliveTimeout, DefaultKeepAliveTimeout)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, DefaultRequestTimeout)
	c.SlowRequest = cmp.Or(c.SlowRequest, DefaultSlowRequest)
	c.LargeBytes = cmp.Or(c.LargeBytes, maxLargeBytes)
	if c.Responses == nil {
		c.Responses = NewResponseBudget(0)
	}
	if c.Open == nil {
		c.Open = share.NewRoom(math.MaxInt64)
	}
	if c.Leader == nil {
		c.Leader = func() (<-chan struct{}, bool) { return nil, true }
	}
	if c.ClientClusterID == nil {
		c.ClientClusterID = func() uint64 { return c.ClusterID }
	}
	if c.WhyNotReady == nil {
		c.WhyNotReady = func() error { return nil }
	}
	if c.Term == nil {
		c.Term = func() uint64 { return 1 }
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.Logger == nil {
		c.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	return nil
}

// Server serves the API of one member.
type Server struct {
	cfg               Config
	fixedTimeout      bool // Config.RequestTimeout was set, so it also applies to writes with a deadline
	data              Data
	log               *logrus.Entry
	health            *grpchealth.Server
	rpcs              *rpcMetrics
	checks            *checkMetrics
	snapshots         *snapshots
	histories         historyStreams
	defrags           *defrags
	traffic           traffic
	reads             readMetrics
	largeRequests     *share.Room // of Config.LargeBytes
	relayedLists      *share.Room // of maxRelayedLists
	renewing          *share.Room // of maxRenewing
	node              *forward.Node
	authn             *authenticator
	lockout           lockout
	apiServers        apiServers
	refusalLog        logLimiter             // of refused requests
	invalidTokenLog   logLimiter             // of invalid tokens
	slowLog           logLimiter             // of slow requests
	userMemoryLog     share.Notices          // about users without memory for another connection
	healthLog         map[string]*logLimiter // of failed health checks, by endpoint; a kubelet probes every second
	userMetricsNotice sync.Once              // logs once that /metrics omits the per-user metrics

	wroteInOutage atomic.Pointer[time.Time] // the newest write that succeeded although the database counted as away

	ready    atomic.Bool
	stopOnce sync.Once
	stopping chan struct{} // closed by Stop
}

// New returns a server, and registers its metrics in cfg.Registry. The server is not
// ready yet: see SetReady.
func New(cfg Config) (*Server, error) {
	fixedTimeout := cfg.RequestTimeout != 0
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg:           cfg,
		fixedTimeout:  fixedTimeout,
		data:          cfg.Data,
		log:           cfg.Logger,
		health:        grpchealth.NewServer(),
		rpcs:          newRPCMetrics(cfg.ExtensiveMetrics),
		checks:        newCheckMetrics(),
		snapshots:     newSnapshots(),
		histories:     historyStreams{slots: share.NewRoom(maxHistories), stallTimeout: stallTimeout},
		defrags:       newDefrags(),
		healthLog:     map[string]*logLimiter{"health": {}, "livez": {}, "readyz": {}},
		largeRequests: share.NewRoom(cfg.LargeBytes),
		relayedLists:  share.NewRoom(maxRelayedLists),
		renewing:      share.NewRoom(maxRenewing),
		stopping:      make(chan struct{}),
	}
	var err error
	if s.authn, err = s.newAuthenticator(); err != nil {
		return nil, fmt.Errorf("server: %w", err)
	}
	s.expectAPIServers()
	s.node = forward.New(forward.Config{
		Cluster: cfg.Cluster, ClusterID: cfg.ClusterID, NodeID: cfg.MemberID, Fence: s.fenceAnswered,
		Caller: encodeCaller, WithCaller: withCaller,
		Timeout: cfg.RequestTimeout, Codec: newCodec(new(traffic)), Stopping: s.stopping, Logger: cfg.Logger,
	})
	if cfg.Purges != nil {
		cfg.Purges.Attach(s.purgeKV())
	}
	s.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	if err := s.registerMetrics(); err != nil {
		return nil, fmt.Errorf("server: register metrics: %w", err)
	}
	return s, nil
}

// Register registers the services on g. g must have been made with GRPCOptions, must
// not serve yet, and must have no other services. Register panics if a method has no
// row in the table of methods.go.
func (s *Server) Register(g *grpc.Server) {
	(&kvServer{Server: s}).register(g)
	pb.RegisterWatchServer(g, newWatchServer(s.newStream, s.header, watchOptions{
		ProgressInterval: s.cfg.ProgressInterval,
		FragmentBytes:    s.MaxMessageBytes(),
		MayWatch:         s.authorizeWatch,
		Oldest:           func(user string) int64 { return s.data.Newest().Store.Auth().Limits(user).Oldest },
		Relay:            s.relayWatch,
	}))
	pb.RegisterLeaseServer(g, &leaseServer{Server: s})
	pb.RegisterMaintenanceServer(g, &maintenanceServer{Server: s})
	pb.RegisterClusterServer(g, &clusterServer{Server: s})
	pb.RegisterAuthServer(g, &authServer{Server: s})
	historypb.RegisterHistoryServer(g, &historyServer{Server: s})
	historypb.RegisterPurgeServer(g, &purgeServer{Server: s})
	v3lockpb.RegisterLockServer(g, &lockServer{claims: newClaims(s)})
	v3electionpb.RegisterElectionServer(g, &electionServer{claims: newClaims(s)})
	healthpb.RegisterHealthServer(g, healthServer{s.health, s.stopping})
	s.registerReport(g)
	s.registerLedger(g)
	s.registerRoster(g)
	s.rpcs.addMethods(g.GetServiceInfo())
}

// SetReady says whether clients should use this server. They see it in grpc.health.v1
// and /readyz. Requests are served either way.
func (s *Server) SetReady(ready bool) {
	s.ready.Store(ready)
	status := healthpb.HealthCheckResponse_NOT_SERVING
	if ready {
		status = healthpb.HealthCheckResponse_SERVING
	}
	s.health.SetServingStatus("", status)
}

// Stop tells clients to leave, and the server is never ready again. Keepalive streams,
// health streams and requests that wait for a lock end, so that a graceful stop of the
// gRPC server need not wait for them. (Watch streams end with their hub.)
func (s *Server) Stop() {
	s.stopOnce.Do(func() {
		s.SetReady(false)
		s.health.Shutdown()
		close(s.stopping)
	})
}

// Close ends the links to the nodes that have led. Call it when no request is under
// way, and none will come.
func (s *Server) Close() { s.node.Close() }

// healthServer is gRPC's own health service, but its streams end when stopping is
// closed.
type healthServer struct {
	*grpchealth.Server
	stopping <-chan struct{}
}

// Watch implements healthpb.HealthServer.
func (h healthServer) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	ctx, stop := cancelAfter(stream.Context(), awaitClose(h.stopping), context.Canceled)
	defer stop()
	return h.Server.Watch(r, healthStream{stream, ctx})
}

type healthStream struct {
	healthpb.Health_WatchServer
	ctx context.Context
}

func (s healthStream) Context() context.Context { return s.ctx }

// header returns a response header with the given revision, which may be 0.
func (s *Server) header(revision int64) *pb.ResponseHeader {
	h := &pb.ResponseHeader{Revision: revision}
	s.fillHeader(h)
	return h
}

// currentHeader returns a response header with the current revision.
func (s *Server) currentHeader() *pb.ResponseHeader {
	current, _ := s.data.Newest().Store.Revision()
	return s.header(current)
}

// fencedHeader is currentHeader for answers that etcd gives in the order of writes. Its
// revision covers every write that was acknowledged before the request.
func (s *Server) fencedHeader(ctx context.Context) (*pb.ResponseHeader, error) {
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	return s.currentHeader(), nil
}

// fillHeader adds the cluster ID, member ID and term to a header.
func (s *Server) fillHeader(h *pb.ResponseHeader) {
	h.ClusterId = s.cfg.ClientClusterID()
	h.MemberId = s.cfg.MemberID
	h.RaftTerm = s.cfg.Term()
}

// fence waits until local reads show every write that was acknowledged before.
func (s *Server) fence(ctx context.Context) error {
	ctx, span := tracing.Start(ctx, "fence")
	defer span.End()
	bounded, cancel := ctx, context.CancelFunc(func() {})
	if s.cfg.Cluster == nil { // a cluster's log has a limit of its own, with one timer for all requests that wait
		bounded, cancel = s.withTimeout(ctx)
	}
	defer cancel()
	err := toStatus(ctx, s.fenceStore(bounded))
	if err != nil && ctx.Err() == nil {
		s.reads.fenceFailed(err)
	}
	return err
}
