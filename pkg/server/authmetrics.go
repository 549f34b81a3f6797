package server

import (
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// scrapeTimeout limits how long a scraper that does not read keeps its copy of the metrics in memory.
const scrapeTimeout = time.Minute

// metricsHandlerFor serves the metrics of g. It gathers them before it writes, so no collector waits for the scraper.
func (s *Server) metricsHandlerFor(g prometheus.Gatherer) http.Handler {
	handler := promhttp.HandlerFor(g, promhttp.HandlerOpts{Registry: s.cfg.Registry})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(scrapeTimeout)) // a host's writer may have no deadlines
		handler.ServeHTTP(w, r)
	})
}

// serveClientMetrics serves /metrics where every client can reach it. Metrics that name
// users or keys are only for the role root.
func (s *Server) serveClientMetrics(w http.ResponseWriter, r *http.Request) {
	s.metricsHandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := s.cfg.Registry.Gather()
		if slices.ContainsFunc(families, hasUserLabels) && !s.isRoot(r) {
			families = slices.DeleteFunc(families, hasUserLabels)
			s.userMetricsNotice.Do(func() {
				s.log.Info("/metrics on a client URL leaves out the metrics of users: scrape --listen-metrics-urls for them, or send the credentials of a user with the role root")
			})
		}
		return families, err
	})).ServeHTTP(w, r)
}

func hasUserLabels(family *dto.MetricFamily) bool {
	return len(family.GetMetric()) > 0 && slices.ContainsFunc(family.GetMetric()[0].GetLabel(), func(l *dto.LabelPair) bool {
		return l.GetName() == "user" || l.GetName() == "key"
	})
}

// metricsMethod holds the permissions needed for per-user metrics.
var metricsMethod = &method{name: "/metrics", perms: rootRole}

// isRoot reports whether the client of r has the role root, or authentication is off. The
// client may send a token or a certificate, as over gRPC. It may also send its password,
// since Prometheus cannot log in.
func (s *Server) isRoot(r *http.Request) bool {
	ctx := r.Context()
	client := &peer.Peer{Addr: httpAddr(r.RemoteAddr)}
	client.LocalAddr, _ = ctx.Value(http.LocalAddrContextKey).(net.Addr)
	if state := listen.TLSState(ctx); state != nil {
		client.AuthInfo = credentials.TLSInfo{State: *state}
	}
	ctx = peer.NewContext(ctx, client)
	now := s.data.Newest().Store.Auth()
	logins := s.authn.kind != auth.NoTokens // otherwise only a certificate counts
	if user, password, ok := r.BasicAuth(); ok && logins && now.Enabled() {
		_, err := s.comparePassword(ctx, now, user, password)
		return err == nil && now.HasRole(user, auth.Root)
	}
	if token := r.Header.Get("Authorization"); token != "" && logins {
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameSwagger, token))
	}
	_, _, err := s.authorize(ctx, metricsMethod, nil)
	return err == nil
}

// httpAddr is the remote address of an HTTP request.
type httpAddr string

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return string(a) }
