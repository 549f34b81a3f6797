package embed

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/gateway"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/server"
)

// Each connection is an open file, and the data must not run out of them.
const (
	reservedFiles = 150 // as etcd has it; metricsConns are among them
	metricsConns  = 50
)

// clientConns is how many connections of clients there may be for a process
// that can have maxFiles open; 0 is no limit.
func clientConns(maxFiles int) int {
	if maxFiles <= 0 {
		return 0
	}
	return max(maxFiles-reservedFiles, maxFiles/4)
}

// build makes the servers; nothing is served yet.
func (s *Server) build() error {
	set := s.set
	registry, facts, reported := newRegistry(s.backend), newFactsRegistry(s.backend), prometheus.NewRegistry()
	facts.MustRegister(expiryCollector{s})
	s.registry, s.reporter = registry, s.newReporter(reported)
	backedUp := s.backend.forBackups()
	backedUp.AskEarlier = s.reporter.AskEarlier
	err := set.backups.Attach(backedUp, facts)
	if err != nil {
		return err
	}
	reported.MustRegister(facts)
	s.monitor = health.NewMonitor(s.reporter.Judge)
	registry.MustRegister(facts, set.protection.Missing, s.monitor)
	cfg := server.Config{
		Data:                 current{s.backend},
		Report:               s.reporter.Report,
		Purges:               s.backend.purges,
		Leader:               s.backend.leader,
		CheckJobs:            s.backend.jobs.Check,
		CheckWrites:          s.backend.checkWrites,
		WritesRefused:        s.writesRefused,
		BackupOverdue:        set.backups.Overdue,
		ClientClusterID:      s.backend.clusterID.Load,
		MemberID:             s.backend.memberID,
		Name:                 set.Name,
		ClientURLs:           s.advertise,
		MaxRequestBytes:      int(set.MaxRequestBytes),
		MaxTxnOps:            int(set.MaxTxnOps),
		QuotaBytes:           set.QuotaBackendBytes,
		MaxConcurrentStreams: set.MaxConcurrentStreams,
		KeepAliveMinTime:     set.GRPCKeepAliveMinTime,
		KeepAliveInterval:    set.GRPCKeepAliveInterval,
		KeepAliveTimeout:     set.GRPCKeepAliveTimeout,
		Responses:            s.backend.responses,
		LargeBytes:           set.memory.Requests,
		Open:                 s.backend.open,
		ProgressInterval:     set.WatchProgressNotifyInterval,
		SlowRequest:          set.WarningUnaryRequestDuration,
		ExtensiveMetrics:     set.ExtensiveMetrics,
		Registry:             registry,
		StateRegistry:        reported,
		Logger:               s.log,
		Auth:                 server.AuthConfig{Tokens: set.AuthToken, BcryptCost: int(set.BcryptCost), ClientCertAuth: set.TLS.ClientCertAuth},
		OtherAPIServers:      s.reporter.OtherAPIServers,
		WhyNotReady:          s.socketError,
	}
	if set.Tracing.Enable {
		if s.traces, err = newTraces(&set.Tracing, s.log); err != nil {
			return err
		}
		cfg.Traces, cfg.TraceRoots = s.traces.provider, set.Tracing.SamplingRate > 0
	}
	if sharedOf(s.backend.newest().data) != nil {
		cfg.Database = s.backend.database
	}
	if n := s.backend.node; n != nil {
		cfg.ClusterID, _ = n.IDs()
		cfg.Cluster, cfg.Term, cfg.MinLeaseTTL = n, n.Term, n.MinLeaseTTL()
		cfg.LongerHistories = n.ShareHistory(s.backend.history)
		cfg.Relay = n.Relay()
	}
	api, err := server.New(cfg)
	if err != nil {
		return err
	}
	s.api = api
	s.grpc = grpc.NewServer(append(api.GRPCOptions(), listen.GRPCOptions()...)...)
	api.Register(s.grpc)
	return s.buildHTTP()
}

// buildHTTP makes the servers beside gRPC, and the muxes that tell their clients apart.
func (s *Server) buildHTTP() error {
	set, api := s.set, s.api
	client := set.withPprof(api.Handler())
	if !set.NoGRPCGateway {
		s.gateway = gateway.New(gateway.Config{
			Origins: set.origins, StreamsLimited: set.MaxConcurrentStreams != unlimitedStreams,
			MessageBytes: api.MaxMessageBytes(), BodyBytes: set.memory.Bodies, ReplyBytes: set.memory.Replies,
			IgnoresName: func(ctx context.Context) bool { return api.IgnoresName(listen.TLSState(ctx)) },
		})
		client.Handle("/v3/", s.gateway)
		client.Handle("/v3beta/", s.gateway)
	}
	s.http = listen.NewHTTPServer(s.log, grpcOr(s.grpc, set.refuseForeignPages(set.checkHostAndOrigin(client))))
	s.metrics = listen.NewHTTPServer(s.log, set.refuseForeignPages(set.withPprof(api.MetricsHandler())))
	s.metrics.ConnState = (&evictor{limit: metricsConns - 5}).track
	s.mux = listen.NewMux(s.log, 0, clientConns(listen.MaxFiles()))
	s.metricsMux = listen.NewMux(s.log, 0, metricsConns)
	return s.metricsMux.GRPC().Close() // turns gRPC away
}

// grpcOr routes gRPC requests to g and all others to rest. gRPC arrives here from clients
// that also offer HTTP/1.1, which the mux cannot tell from HTTP clients.
func grpcOr(g *grpc.Server, rest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			g.ServeHTTP(w, r)
			return
		}
		rest.ServeHTTP(w, r)
	})
}

// serve starts every goroutine.
func (s *Server) serve() {
	ready := &s.readiness
	ready.report, ready.joined = s.api.SetReady, s.backend.node == nil
	if n := s.backend.node; n != nil { // first: it registers the services once more
		n.Serve(s.api, s.advertise, func() { ready.setJoined(); s.markReady() }, s.fail)
	}
	s.untilShutdown(s.servers()...)
	s.shareMetrics()
	ready.setServing(true)
	s.backend.run(ready.setServing, s.fail)
	s.untilShutdown(s.tasks()...)
	s.set.backups.Start(s.backend.jobs.Context(context.Background()))
}

// servers are the tasks that answer clients until shutdown closes the listeners.
func (s *Server) servers() []jobs.Task {
	tasks := []jobs.Task{
		jobs.Server(func() error { return listen.IgnoreClosed(s.grpc.Serve(s.mux.GRPC())) }),
		jobs.Server(func() error { return listen.IgnoreClosed(s.grpc.Serve(s.gateway.Listener())) }).If(s.gateway != nil),
		jobs.Server(func() error { return listen.IgnoreClosed(s.http.Serve(s.mux.HTTP())) }),
		jobs.Server(func() error { return listen.IgnoreClosed(s.metrics.Serve(s.metricsMux.HTTP())) }),
	}
	for _, l := range s.listeners {
		mux := s.mux
		if l.metrics {
			mux = s.metricsMux
		}
		serve := mux.Serve
		if l.both {
			serve = mux.ServeBoth
		}
		tasks = append(tasks, jobs.Server(func() error { return serve(l, l.certs) }).If(l.Listener != nil))
	}
	return tasks
}

// shutdown stops everything from the clients to the disk.
func (s *Server) shutdown() error {
	start := time.Now()
	for _, g := range s.running {
		g.Cancel()
	}
	s.closeListeners()
	s.set.backups.Cancel()
	s.backend.settle() // from here on nothing makes the server ready again
	s.backend.handOver()
	s.api.Stop()
	s.backend.endWatches()
	if !s.drain() {
		s.log.WithField("drain-timeout", s.set.DrainTimeout.String()).Warn("requests that did not finish in time were cut off")
	}
	if s.gateway != nil {
		_ = s.gateway.Close()
	}
	_ = s.mux.Close()
	_ = s.metricsMux.Close()
	for _, g := range s.running {
		_ = g.Wait() // fail has heard of each error
	}
	s.set.backups.Finish()
	var flushing sync.WaitGroup
	flushing.Go(s.traces.stop)
	err := s.backend.stop()
	flushing.Wait()
	s.log.WithField("took", time.Since(start).Round(time.Millisecond).String()).Info("connections and data are closed")
	return err
}

// drain lets requests in flight end and reports whether they did in time.
func (s *Server) drain() bool {
	ctx, cancel := context.WithTimeout(context.Background(), s.set.DrainTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, h := range []*http.Server{s.http, s.metrics} {
		wg.Go(func() {
			if h.Shutdown(ctx) != nil {
				_ = h.Close()
			}
		})
	}
	graceful := make(chan struct{})
	go func() { s.grpc.GracefulStop(); close(graceful) }()
	select {
	case <-graceful:
	case <-ctx.Done():
		s.grpc.Stop()
		<-graceful
	}
	wg.Wait() // before cancel, which would cut HTTP requests off
	return ctx.Err() == nil
}
