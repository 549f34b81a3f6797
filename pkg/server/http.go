package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	etcdversion "go.etcd.io/etcd/api/v3/version"

	"github.com/keelson-io/keelson/internal/auth"
)

// Handler returns the HTTP endpoints of etcd's client port: /health, /livez and /readyz
// with their sub-checks, /version, /metrics and /debug/vars. gRPC requests are not for
// it. While authentication is on, only the role root gets metrics that name users or keys.
func (s *Server) Handler() http.Handler { return s.routes(http.HandlerFunc(s.serveClientMetrics)) }

// MetricsHandler is Handler for an address that only monitoring can reach: everybody gets
// all metrics.
func (s *Server) MetricsHandler() http.Handler { return s.routes(s.metricsHandlerFor(s.cfg.Registry)) }

func (s *Server) routes(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	handleGet(mux, "/health", s.serveHealth)
	s.handleChecks(mux, "livez", []check{
		{"serializable_read", s.checkSerializable},
	})
	s.handleChecks(mux, "readyz", []check{
		{jobsCheck, func(context.Context) error { return s.checkJobs(true) }},
		{"data_corruption", s.checkCorruption},
		{"linearizable_read", s.checkLinearizable},
		{"non_learner", s.checkLearner},
		{"serializable_read", s.checkSerializable},
		{writeCheck, s.checkWrites},
	})
	handleGet(mux, "/version", s.serveVersion)
	handleGet(mux, "/debug/vars", s.serveDebugVars)
	mux.Handle("/metrics", metrics)
	return mux
}

// The checks that etcd lacks. Reports list them only when they fail.
const jobsCheck, writeCheck = "background_jobs", "write"

func (s *Server) checkWrites(context.Context) error {
	if s.cfg.CheckWrites == nil {
		return nil
	}
	return s.cfg.CheckWrites()
}

func (s *Server) checkJobs(essentialOnly bool) error {
	if s.cfg.CheckJobs == nil {
		return nil
	}
	return s.cfg.CheckJobs(essentialOnly)
}

// checkLearner fails on a learner, which may be far behind.
func (s *Server) checkLearner(context.Context) error {
	if c := s.cfg.Cluster; c != nil {
		if learner, _ := c.Learner(); learner {
			return rpctypes.ErrGRPCNotSupportedForLearner
		}
	}
	return nil
}

// handleGet registers a handler for GET requests. Unlike a "GET /path" pattern it refuses
// HEAD, as etcd does.
func handleGet(mux *http.ServeMux, path string, handler http.HandlerFunc) {
	mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		handler(w, r)
	})
}

// healthBody is the answer of /health.
type healthBody struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// serveHealth is the older health check. It fails if an alarm is raised that the
// request does not exclude, if there is no leader, or if a read or a background job fails.
func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	reason := s.unhealthyReason(r)
	if reason == "" {
		s.checks.healthOK.Inc()
		body, _ := json.Marshal(healthBody{Health: "true"})
		_, _ = w.Write(body)
		return
	}
	s.checks.healthFailed.Inc()
	if s.healthLog["health"].allow(1, time.Minute) {
		s.log.WithField("reason", reason).Warn("/health answers false")
	}
	body, _ := json.Marshal(healthBody{Health: "false", Reason: reason})
	http.Error(w, string(body), http.StatusServiceUnavailable)
}

// unhealthyReason returns why the server is unhealthy, or "" if it is healthy.
func (s *Server) unhealthyReason(r *http.Request) string {
	excluded := r.URL.Query()["exclude"]
	for _, alarm := range s.data.Newest().Store.Alarms() {
		if slices.Contains(excluded, alarm.Alarm.String()) {
			continue
		}
		if alarm.Alarm == pb.AlarmType_NOSPACE || alarm.Alarm == pb.AlarmType_CORRUPT {
			return "ALARM " + alarm.Alarm.String()
		}
		return "ALARM UNKNOWN"
	}
	read := s.checkLinearizable
	serializable := r.URL.Query().Get("serializable") == "true"
	if serializable {
		read = s.checkSerializable
	} else if _, ok := s.cfg.Leader(); !ok {
		return "RAFT NO LEADER"
	}
	if err := read(r.Context()); err != nil {
		return fmt.Sprintf("RANGE ERROR:%s", err)
	}
	// Liveness probes use the serializable check, and a restart would not help.
	if err := s.checkJobs(false); err != nil && !serializable && !slices.Contains(excluded, jobsCheck) {
		return fmt.Sprintf("BACKGROUND JOB ERROR:%s", err)
	}
	return ""
}

// check is one check of /livez or /readyz.
type check struct {
	name string
	run  func(context.Context) error
}

// errNotReady is why a server is not ready while it starts or stops.
var errNotReady = errors.New("the server is starting or stopping")

func (s *Server) checkSerializable(ctx context.Context) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	g, err := s.data.Serving(ctx)
	if err == nil {
		_, _, err = g.Store.RangePairs(auth.Internal(ctx), &pb.RangeRequest{Key: []byte{0}, KeysOnly: true, Limit: 1, Serializable: true})
	}
	return err
}

func (s *Server) checkLinearizable(ctx context.Context) error {
	if !s.ready.Load() {
		return cmp.Or(s.cfg.WhyNotReady(), errNotReady)
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	return s.fenceStore(ctx)
}

func (s *Server) checkCorruption(context.Context) error {
	for _, alarm := range s.data.Newest().Store.Alarms() {
		if alarm.Alarm == pb.AlarmType_CORRUPT {
			return fmt.Errorf("alarm activated: %s", alarm.Alarm)
		}
	}
	return nil
}

// handleChecks serves /kind, which runs all checks, and /kind/name, which runs one.
func (s *Server) handleChecks(mux *http.ServeMux, kind string, checks []check) {
	handleGet(mux, "/"+kind, func(w http.ResponseWriter, r *http.Request) {
		excluded := r.URL.Query()["exclude"]
		wanted := slices.DeleteFunc(slices.Clone(checks), func(c check) bool {
			return slices.Contains(excluded, c.name)
		})
		s.serveChecks(w, r, kind, wanted)
	})
	for _, c := range checks {
		handleGet(mux, "/"+kind+"/"+c.name, func(w http.ResponseWriter, r *http.Request) {
			s.serveChecks(w, r, kind, []check{c})
		})
	}
}

func (s *Server) serveChecks(w http.ResponseWriter, r *http.Request, kind string, checks []check) {
	var report strings.Builder
	failed := false
	for _, c := range checks {
		err := c.run(r.Context())
		s.checks.record(kind, c.name, err)
		if err != nil {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: %v\n", c.name, err)
		} else if c.name != jobsCheck && c.name != writeCheck {
			fmt.Fprintf(&report, "[+]%s ok\n", c.name)
		}
	}
	if kind == "readyz" && s.cfg.WritesRefused != nil {
		if cause := s.cfg.WritesRefused(); cause != "" {
			fmt.Fprintf(&report, "[!]writes refused: %s\n", cause)
		}
	}
	if failed {
		if s.healthLog[kind].allow(1, time.Minute) {
			s.log.WithField("report", report.String()).Warnf("/%s fails", kind)
		}
		http.Error(w, report.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		_, _ = fmt.Fprint(w, report.String())
	}
	_, _ = fmt.Fprint(w, "ok\n")
}

func (s *Server) serveVersion(w http.ResponseWriter, _ *http.Request) {
	body, _ := json.Marshal(etcdversion.Versions{
		Server:  s.cfg.Version,
		Cluster: minorVersion(s.cfg.Version) + ".0",
		Storage: storageVersion,
	})
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
}

// checkMetrics counts the outcomes of the checks.
type checkMetrics struct {
	healthOK, healthFailed prometheus.Counter
	last                   *prometheus.GaugeVec
	total                  *prometheus.CounterVec
}

func newCheckMetrics() *checkMetrics {
	return &checkMetrics{
		healthOK: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_health_success", Help: "The total number of successful health checks.",
		}),
		healthFailed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_health_failures", Help: "The total number of failed health checks.",
		}),
		last: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "The last result of each health check: 1 is success.",
		}, []string{"type", "name"}),
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_healthchecks_total", Help: "The total number of each health check, by result.",
		}, []string{"type", "name", "status"}),
	}
}

func (m *checkMetrics) record(kind, name string, err error) {
	value, status := 1.0, "success"
	if err != nil {
		value, status = 0, "error"
	}
	m.last.WithLabelValues(kind, name).Set(value)
	m.total.WithLabelValues(kind, name, status).Inc()
}
