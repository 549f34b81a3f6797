// To add a metric:
//
//  1. Define it in metrics.go of pkg/server, pkg/embed, internal/cluster, internal/storage/space or
//     internal/backup/scheduled, or in a driver's Metrics. Test its line in /metrics.
//  2. If etcd has the metric, use etcd's name. Otherwise start the name with keelson, use
//     bytes and seconds as units, and end a counter's name with _total.
//  3. If operators should watch the metric, add a panel or an alert in
//     packaging/monitoring.
//  4. Run make reference to update docs/metrics.md.

package server

import (
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/keelson-io/keelson/internal/base/version"
)

// The metrics have the names that etcd's dashboards and alerts use. They are atomic
// counters, which become samples only when somebody reads them. So a request costs a
// few additions and no allocation.

// codeCount is one more than the highest gRPC code.
const codeCount = int(codes.Unauthenticated) + 1

// traffic counts the bytes of messages before compression and framing.
type traffic struct{ received, sent atomic.Int64 }

// rpcMetrics counts by method. methods is written before the server serves, and only
// read afterwards.
type rpcMetrics struct {
	methods map[string]*rpcMethod // by full name
	other   *rpcMethod            // for services that others registered later
	seconds *prometheus.HistogramVec
}

type rpcMethod struct {
	row                   *method
	service, method, kind string

	started, received, sent atomic.Int64
	handled                 [codeCount]atomic.Int64
	seconds                 prometheus.Observer // nil: no histogram
}

var (
	rpcLabels   = []string{"grpc_service", "grpc_method", "grpc_type"}
	rpcStarted  = prometheus.NewDesc("grpc_server_started_total", "Total number of RPCs started on the server.", rpcLabels, nil)
	rpcReceived = prometheus.NewDesc("grpc_server_msg_received_total", "Total number of RPC messages received on the server.", rpcLabels, nil)
	rpcSent     = prometheus.NewDesc("grpc_server_msg_sent_total", "Total number of RPC messages sent by the server.", rpcLabels, nil)
	rpcHandled  = prometheus.NewDesc("grpc_server_handled_total", "Total number of RPCs completed on the server, by status code.",
		append([]string{"grpc_code"}, rpcLabels...), nil)
)

func newRPCMetrics(extensive bool) *rpcMetrics {
	m := &rpcMetrics{
		methods: make(map[string]*rpcMethod),
		other:   &rpcMethod{row: otherMethod, service: "other", method: "other", kind: "other"},
	}
	if extensive {
		m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "grpc_server_handling_seconds",
			Help:    "Time the server took to handle RPCs.",
			Buckets: prometheus.DefBuckets,
		}, rpcLabels)
	}
	return m
}

// addMethods panics if a method has no row in the table, or a row without permissions: its
// rules would be unknown.
func (m *rpcMetrics) addMethods(services map[string]grpc.ServiceInfo) {
	for service, info := range services {
		for _, method := range info.Methods {
			name := "/" + service + "/" + method.Name
			row := methods[name]
			if row == nil || row.perms == nil {
				panic("server: " + name + " has no row with rights in the table of methods.go")
			}
			r := &rpcMethod{row: row, service: service, method: method.Name, kind: kindOf(method)}
			if m.seconds != nil {
				r.seconds = m.seconds.WithLabelValues(r.service, r.method, r.kind)
			}
			m.methods[name] = r
		}
	}
}

func (m *rpcMetrics) method(fullName string) *rpcMethod {
	if r, ok := m.methods[fullName]; ok {
		return r
	}
	return m.other
}

func kindOf(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// Describe implements prometheus.Collector.
func (m *rpcMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{rpcStarted, rpcReceived, rpcSent, rpcHandled} {
		ch <- d
	}
	if m.seconds != nil {
		m.seconds.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *rpcMetrics) Collect(ch chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, v *atomic.Int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v.Load()), labels...)
	}
	collect := func(r *rpcMethod) {
		counter(rpcStarted, &r.started, r.service, r.method, r.kind)
		counter(rpcReceived, &r.received, r.service, r.method, r.kind)
		counter(rpcSent, &r.sent, r.service, r.method, r.kind)
		for code := range r.handled {
			if code == int(codes.OK) || r.handled[code].Load() > 0 {
				counter(rpcHandled, &r.handled[code], codes.Code(code).String(), r.service, r.method, r.kind)
			}
		}
	}
	for _, r := range m.methods {
		collect(r)
	}
	if m.other.started.Load() > 0 {
		collect(m.other)
	}
	if m.seconds != nil {
		m.seconds.Collect(ch)
	}
}

// writes returns the number of writes in flight, and of those that failed for reasons
// that are not in the request.
func (m *rpcMetrics) writes() (pending, failed int64) {
	for _, r := range m.methods {
		if r.row.changes == nothing {
			continue
		}
		for code := range r.handled { // read before started: a request that ends meanwhile has been counted there
			n := r.handled[code].Load()
			pending -= n
			switch codes.Code(code) {
			case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
				failed += n
			}
		}
		pending += r.started.Load()
	}
	return pending, failed
}

func (r *rpcMethod) done(err error, took time.Duration) {
	if code := codeOf(err); int(code) < codeCount {
		r.handled[code].Add(1)
	}
	if r.seconds != nil {
		r.seconds.Observe(took.Seconds())
	}
}

// countingStream counts the messages of a stream.
type countingStream struct {
	grpc.ServerStream
	rpc *rpcMethod
}

func (c countingStream) RecvMsg(m any) error {
	err := c.ServerStream.RecvMsg(m)
	if err == nil {
		c.rpc.received.Add(1)
	}
	return err
}

func (c countingStream) SendMsg(m any) error {
	err := c.ServerStream.SendMsg(m)
	if err == nil {
		c.rpc.sent.Add(1)
	}
	return err
}

// readMetrics counts what the counters of the methods do not show about reads.
type readMetrics struct {
	inTxns           atomic.Int64 // ranges that were answered in transactions
	timeouts, errors atomic.Int64 // of fences
}

// fenceFailed counts a fence that failed while its client still waited.
func (m *readMetrics) fenceFailed(err error) {
	if errors.Is(err, rpctypes.ErrGRPCTimeout) {
		m.timeouts.Add(1)
	} else {
		m.errors.Add(1)
	}
}

// rangesOf returns how many ranges a transaction has answered.
func rangesOf(resp *pb.TxnResponse) (n int64) {
	for _, r := range resp.Responses {
		switch r := r.Response.(type) {
		case *pb.ResponseOp_ResponseRange:
			n++
		case *pb.ResponseOp_ResponseTxn:
			n += rangesOf(r.ResponseTxn)
		}
	}
	return n
}

// succeeded returns how often a method has succeeded.
func (m *rpcMetrics) succeeded(fullName string) int64 {
	return m.method(fullName).handled[codes.OK].Load()
}

// collectors returns all metrics of the server.
func (s *Server) collectors() []prometheus.Collector {
	return append(s.stateCollectors(),
		s.rpcs, s.snapshots.seconds, s.defrags.seconds,
		s.checks.healthOK, s.checks.healthFailed, s.checks.last, s.checks.total,
	)
}

func (s *Server) stateCollectors() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.CollectorFunc(s.collectState),
		collector{s.collectMembers, []*prometheus.Desc{knownPeers, alarms}},
		collector{s.collectUsers, []*prometheus.Desc{usedBytes, quotaBytes, openBytes, userLeases}},
	}
}

func (s *Server) registerMetrics() (err error) {
	for _, c := range s.collectors() {
		err = errors.Join(err, s.cfg.Registry.Register(c))
	}
	if s.cfg.StateRegistry != nil {
		for _, c := range s.stateCollectors() {
			err = errors.Join(err, s.cfg.StateRegistry.Register(c))
		}
	}
	return err
}

// collector is a prometheus.CollectorFunc for metrics that may have no series at first.
type collector struct {
	prometheus.CollectorFunc
	descs []*prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		ch <- d
	}
}

// role is the member's role in its cluster, and how far it is. A single member always
// leads, and positions in its log take the place of Raft's indices.
type role struct{ leader, learner, changes, committed, applied float64 }

func (s *Server) role() role {
	c := s.cfg.Cluster
	if c == nil {
		position := float64(s.data.Newest().Store.Position())
		return role{leader: 1, changes: 1, committed: position, applied: position}
	}
	leader, _ := c.Leader()
	committed, applied := c.Progress()
	r := role{changes: float64(leader.Seen), committed: float64(committed), applied: float64(applied)}
	if leader.Here {
		r.leader = 1
	}
	if learner, _ := c.Learner(); learner {
		r.learner = 1
	}
	return r
}

// sample is a metric without labels, or with constant ones.
type sample struct {
	name, help string
	counter    bool
	labels     prometheus.Labels
	value      float64
}

func (s *Server) samples() []sample {
	newest := s.data.Newest()
	size := newest.Store.Size()
	current, compacted := newest.Store.Revision()
	hasLeader := 0.0
	if _, ok := s.cfg.Leader(); ok {
		hasLeader = 1
	}
	role := s.role()
	pending, failed := s.rpcs.writes()
	watches := newest.Hub.Stats()
	leases := newest.Lessor.Stats()
	responses := s.cfg.Responses
	txns := s.rpcs.succeeded(pb.KV_Txn_FullMethodName)
	ranges := s.rpcs.succeeded(pb.KV_Range_FullMethodName) + s.rpcs.succeeded(pb.KV_RangeStream_FullMethodName) + s.reads.inTxns.Load()
	return []sample{
		{name: "etcd_server_has_leader", help: "Whether or not a leader exists.", value: hasLeader},
		{name: "etcd_server_is_leader", help: "Whether or not this member is a leader.", value: role.leader},
		{name: "etcd_server_is_learner", help: "Whether or not this member is a learner.", value: role.learner},
		{name: "etcd_server_leader_changes_seen_total", help: "The number of leader changes seen.", counter: true, value: role.changes},
		{name: "etcd_server_proposals_committed_total", help: "The index of the newest entry of the Raft log that is committed; without a cluster, of the newest batch in the log.", value: role.committed},
		{name: "etcd_server_proposals_applied_total", help: "The index of the newest entry that readers see.", value: role.applied},
		{name: "etcd_server_proposals_pending", help: "The number of writes that wait for their answer.", value: float64(pending)},
		{name: "etcd_server_proposals_failed_total", help: "The number of writes that were not answered in time, or whose outcome is unknown.", counter: true, value: float64(failed)},
		{name: "etcd_server_slow_read_indexes_total", help: "The number of linearizable reads that timed out before this member knew that it had all earlier writes.", counter: true, value: float64(s.reads.timeouts.Load())},
		{name: "etcd_server_read_indexes_failed_total", help: "The number of linearizable reads that failed for another reason before this member knew that it had all earlier writes.", counter: true, value: float64(s.reads.errors.Load())},
		{name: "etcd_server_id", help: "The member's ID, in hexadecimal.", value: 1,
			labels: prometheus.Labels{"server_id": fmt.Sprintf("%x", s.cfg.MemberID)}},
		{name: "etcd_server_version", help: "The version of etcd that is served.", value: 1,
			labels: prometheus.Labels{"server_version": s.cfg.Version}},
		{name: "etcd_server_go_version", help: "The version of Go that the server was built with.", value: 1,
			labels: prometheus.Labels{"server_go_version": runtime.Version()}},
		{name: "etcd_cluster_version", help: "The version of the cluster.", value: 1,
			labels: prometheus.Labels{"cluster_version": minorVersion(s.cfg.Version)}},
		{name: "keelson_build_info", help: "Build information for this binary.", value: 1,
			labels: prometheus.Labels{"version": version.Version(), "commit": version.Commit()}},
		{name: "etcd_server_quota_backend_bytes", help: "The quota on the size of the database, in bytes.", value: float64(s.cfg.QuotaBytes)},
		{name: "etcd_network_client_grpc_received_bytes_total", help: "The total number of bytes received from gRPC clients.", counter: true, value: float64(s.traffic.received.Load())},
		{name: "etcd_network_client_grpc_sent_bytes_total", help: "The total number of bytes sent to gRPC clients.", counter: true, value: float64(s.traffic.sent.Load())},
		{name: "etcd_mvcc_db_total_size_in_bytes", help: "Size of the database as allocated, in bytes.", value: float64(size.Total)},
		{name: "etcd_mvcc_db_total_size_in_use_in_bytes", help: "Size of the database in use, in bytes.", value: float64(size.InUse)},
		{name: "etcd_disk_defrag_inflight", help: "The number of defragmentations under way.", value: float64(s.defrags.running.Load())},
		{name: "etcd_debugging_mvcc_keys_total", help: "The number of keys.", value: float64(newest.Store.Keys())},
		{name: "etcd_debugging_mvcc_current_revision", help: "The current revision of the store.", value: float64(current)},
		{name: "etcd_debugging_mvcc_compact_revision", help: "The revision of the last compaction of the store.", value: float64(compacted)},
		{name: "etcd_mvcc_put_total", help: "The number of keys written.", counter: true, value: float64(watches.Puts)},
		{name: "etcd_debugging_mvcc_total_put_size_in_bytes", help: "The size of the keys and values written, in bytes.", value: float64(watches.PutBytes)},
		{name: "etcd_mvcc_delete_total", help: "The number of keys deleted.", counter: true, value: float64(watches.Deletes)},
		{name: "etcd_mvcc_range_total", help: "The number of ranges read, alone and in transactions.", counter: true, value: float64(ranges)},
		{name: "etcd_mvcc_txn_total", help: "The number of transactions.", counter: true, value: float64(txns)},
		{name: "etcd_debugging_mvcc_watch_stream_total", help: "The number of watch streams.", value: float64(watches.Streams)},
		{name: "etcd_debugging_mvcc_watcher_total", help: "The number of watchers.", value: float64(watches.Watchers)},
		{name: "etcd_debugging_mvcc_slow_watcher_total", help: "The number of watchers that are behind.", value: float64(watches.Slow)},
		{name: "etcd_debugging_mvcc_events_total", help: "The number of events handed to watch streams.", counter: true, value: float64(watches.EventsPushed)},
		{name: "etcd_debugging_auth_revision", help: "The current revision of the users and roles.", value: float64(newest.Store.Auth().Revision())},
		{name: "etcd_debugging_lease_granted_total", help: "The number of granted leases.", counter: true, value: float64(leases.Granted)},
		{name: "etcd_debugging_lease_revoked_total", help: "The number of revoked leases.", counter: true, value: float64(leases.Revoked)},
		{name: "etcd_debugging_lease_renewed_total", help: "The number of renewed leases.", counter: true, value: float64(leases.Renewed)},
		{name: "etcd_debugging_server_lease_expired_total", help: "The number of expired leases.", counter: true, value: float64(leases.Expired)},
		{name: "keelson_leases", help: "The number of leases held.", value: float64(leases.Leases)},
		{name: "keelson_response_bytes", help: "Memory held by large responses until they are sent, in bytes.", value: float64(responses.held.Load())},
		{name: "keelson_responses_waiting", help: "The number of large responses waiting for memory.", value: float64(responses.waiting.Load())},
		{name: "keelson_watch_ring_events", help: "The number of recent events kept for watchers.", value: float64(watches.RingEvents)},
		{name: "keelson_watch_ring_bytes", help: "The size of the recent events kept for watchers, in bytes.", value: float64(watches.RingBytes)},
	}
}

// collectState reports the state of the store, the hub and the lessor.
func (s *Server) collectState(ch chan<- prometheus.Metric) {
	for _, x := range s.samples() {
		kind := prometheus.GaugeValue
		if x.counter {
			kind = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(x.name, x.help, nil, x.labels), kind, x.value)
	}
}

var (
	knownPeers = prometheus.NewDesc("etcd_network_known_peers", "The members that this one knows, itself included.", []string{"Local", "Remote"}, nil)
	alarms     = prometheus.NewDesc("etcd_debugging_server_alarms", "The alarms that are raised, by the member that they are about.", []string{"server_id", "alarm_type"}, nil)
)

// collectMembers reports the members and their alarms.
func (s *Server) collectMembers(ch chan<- prometheus.Metric) {
	local := types.ID(s.cfg.MemberID).String()
	for _, member := range s.members() {
		ch <- prometheus.MustNewConstMetric(knownPeers, prometheus.GaugeValue, 1, local, types.ID(member.ID).String())
	}
	for _, a := range s.data.Newest().Store.Alarms() {
		ch <- prometheus.MustNewConstMetric(alarms, prometheus.GaugeValue, 1, types.ID(a.MemberID).String(), a.Alarm.String())
	}
}

var (
	usageLabels = []string{"user", "key"}
	usedBytes   = prometheus.NewDesc("keelson_user_used_bytes", "Bytes that count toward the user's quota, including old versions. The 'key' label is the start of the key range that is counted.", usageLabels, nil)
	quotaBytes  = prometheus.NewDesc("keelson_user_quota_bytes", "The user's quota, in bytes, for the key range that starts at the 'key' label.", usageLabels, nil)
	openBytes   = prometheus.NewDesc("keelson_user_open_bytes", "Memory used by the user's connections and watches, in bytes.", []string{"user"}, nil)
	userLeases  = prometheus.NewDesc("keelson_user_leases", "The number of leases that the user holds.", []string{"user"}, nil)
)

// collectUsers reports each user's quota usage, memory for connections and watches, and leases.
func (s *Server) collectUsers(ch chan<- prometheus.Metric) {
	newest := s.data.Newest().Store
	for _, u := range newest.Usages() {
		user, key := asLabel(u.User), asLabel(u.Key)
		ch <- prometheus.MustNewConstMetric(usedBytes, prometheus.GaugeValue, float64(u.Bytes), user, key)
		ch <- prometheus.MustNewConstMetric(quotaBytes, prometheus.GaugeValue, float64(u.QuotaBytes), user, key)
	}
	for user, bytes := range s.cfg.Open.Users() {
		ch <- prometheus.MustNewConstMetric(openBytes, prometheus.GaugeValue, float64(bytes), asLabel(user))
	}
	for _, user := range newest.Auth().Users() {
		if n := newest.LeasesOf(user); n > 0 {
			ch <- prometheus.MustNewConstMetric(userLeases, prometheus.GaugeValue, float64(n), asLabel(user))
		}
	}
}

// asLabel escapes what a label must not contain. Different strings stay different: if
// two series were the same, /metrics would fail as a whole.
func asLabel(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}

// minorVersion returns "3.7" for "3.7.3".
func minorVersion(v string) string {
	parts := strings.SplitN(v, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}
