package embed

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/outbox"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/gateway"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/server"
)

// Server is a running keelson.
type Server struct {
	set *settings
	log *logrus.Entry

	endpoints []string
	advertise []string

	certs     *listen.Certs // nil without TLS
	listeners []boundListener
	backend   *backend
	api       *server.Server
	reporter  *health.Reporter
	monitor   *health.Monitor
	readiness readiness
	run       *startup.Run
	noteLost  func(socket string) // tells commands on this machine
	registry  *prometheus.Registry
	grpc      *grpc.Server
	gateway   *gateway.Gateway // nil: no JSON
	traces    *traces          // nil: none are exported
	release   func() error     // if not nil, it is called after the shutdown

	mux, metricsMux *listen.Mux  // of the client and of the metrics URLs
	http, metrics   *http.Server // what they take for HTTP

	running []*jobs.Group // of untilShutdown; only the start adds to it
	failed  chan error    // the first failure; has room for one
	ready   chan struct{} // closed by markReady
	stop    chan struct{} // closed by Close
	once    sync.Once
	done    chan struct{} // closed when everything has ended; then err is set
	err     error
}

// Start starts a server that runs until ctx ends, Close is called or its
// storage fails. When it returns, the server answers; on a node of a cluster,
// what needs a leader waits for one (see Ready). The error is ErrConfig,
// listen.ErrInUse, eventlog.ErrLocked if another keelson has the data, or
// another that says why the data cannot be served.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	log, flushLog := outbox.Relay(cmp.Or(cfg.Logger, logrus.NewEntry(logrus.StandardLogger())))
	cfg.Logger = log
	begin := startOnDatastore
	if cfg.Kine != nil {
		begin = startOnKine
	}
	s, err := begin(ctx, cfg)
	if err != nil {
		flushLog()
		return nil, err
	}
	go jobs.Do(jobs.Supervise, func() {
		s.supervise(ctx)
		flushLog()
		close(s.done)
	})
	return s, nil
}

// startOnDatastore is Start for all data but kine's.
func startOnDatastore(ctx context.Context, cfg Config) (*Server, error) {
	set, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	set.logWarnings()
	return launch(ctx, set)
}

// launch returns a running server, which the caller supervises.
func launch(ctx context.Context, set *settings) (*Server, error) {
	s := &Server{
		set:    set,
		log:    set.Logger,
		failed: make(chan error, 1),
		stop:   make(chan struct{}),
		done:   make(chan struct{}),
		ready:  make(chan struct{}),
	}
	if err := s.open(ctx); err != nil {
		s.closeListeners()
		if s.backend != nil {
			err = errors.Join(err, s.backend.stop())
		}
		s.traces.stop()
		return nil, err
	}
	s.serve()
	if s.backend.node == nil {
		s.markReady()
	}
	return s, nil
}

// Endpoint is the first URL that clients can use, in clientv3's notation.
func (s *Server) Endpoint() string { return s.endpoints[0] }

// Endpoints are all of them, in the order of ListenClientURLs, with the ports
// that were picked for port 0.
func (s *Server) Endpoints() []string { return slices.Clone(s.endpoints) }

// LeaderElect reports whether other servers may share the data, so that the controllers that use it need leader election.
func (s *Server) LeaderElect() bool {
	return s.backend.node != nil || sharedOf(s.backend.newest().data) != nil
}

// Done is closed when the server has ended.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err is why the server ended: nil if it was asked to, or has not yet.
func (s *Server) Err() error {
	select {
	case <-s.done:
		return s.err
	default:
		return nil
	}
}

// Wait waits for the end and returns Err.
func (s *Server) Wait() error {
	<-s.done
	return s.err
}

// Close stops the server and waits for its end: requests in flight are
// answered, as long as that takes no longer than DrainTimeout. It returns
// Err, and may be called more than once.
func (s *Server) Close() error {
	s.once.Do(func() { close(s.stop) })
	return s.Wait()
}

// open gets hold of everything that can be missing or taken: certificates,
// the data, the addresses. resolve has inspected the directory and checked the settings against it.
func (s *Server) open(ctx context.Context) (err error) {
	ctx, reason := startup.Track(ctx, s.set.Host)
	s.noteLost = startup.SocketRecorder(ctx)
	if err := s.loadCertificates(ctx); err != nil {
		return err
	}

	// Prepare: an empty data directory may get its data from etcd or from a backup.
	startup.Wait(ctx, "looking for etcd's data, or importing it")
	if err := s.set.maybeImportEtcd(ctx); err != nil {
		return durable.Explain(err, s.set.DataDir)
	}
	stop := s.explainWaits(ctx, health.StartingHeader, reason)
	err = s.set.restoreIfEmpty(ctx)
	stop()
	if err != nil {
		return err
	}

	// Open the data before the addresses: its lock says whether a socket in the data directory may be replaced.
	s.set.data.LocalClients = !slices.ContainsFunc(slices.Concat(s.set.client, s.set.http), func(u endpoint.URL) bool { return u.Network() != "unix" })
	startup.Wait(ctx, "opening "+s.set.place.String())
	stop = s.explainWaits(ctx, health.WaitingHeader, reason)
	s.backend, err = openBackend(ctx, s.set)
	stop()
	if err != nil {
		return durable.Explain(err, s.set.place.Directory())
	}
	if err := s.listenAll(ctx); err != nil {
		return err
	}

	// Recheck what only the loaded data can tell.
	startup.Wait(ctx, "loading the data of "+s.set.place.String())
	if err := s.backend.load(ctx); err != nil {
		return err
	}
	if err := s.set.awaitBucket(ctx, func() error { return s.set.backups.RefuseEmpty(ctx, s.backend.forBackups()) }); err != nil {
		return err
	}
	if err := s.refuseOtherEmptyData(ctx); err != nil {
		return err
	}
	s.logIfEmpty()
	for _, warning := range s.judgeUsers() {
		s.log.Warn(warning)
	}
	s.rememberDatastore(ctx)
	if err := s.build(); err != nil {
		return err
	}
	if node := s.backend.node; node != nil {
		if err := node.CheckRecoveries(ctx, s.backend.newest().store, s.set.backups.FindRecoveries); err != nil {
			return err
		}
	}
	s.beginRun()
	return nil
}

// deriveID derives a member or cluster id from a name. Invariant: never 0,
// which means "none" on the wire.
func deriveID(parts ...string) uint64 {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return max(1, binary.BigEndian.Uint64(sum[:8]))
}

// supervise ends the server when it must end.
func (s *Server) supervise(ctx context.Context) {
	var err error
	select {
	case <-ctx.Done():
	case <-s.stop:
	case err = <-s.failed:
		s.log.WithError(err).Error("stopping after a failure")
	}
	s.endRun(err) // first, because a supervisor may kill a slow shutdown
	stopErr := s.shutdown()
	if err != nil && !errors.Is(stopErr, err) {
		stopErr = errors.Join(err, stopErr)
	}
	s.err = stopErr
	if s.release != nil {
		s.err = errors.Join(s.err, s.release())
	}
}

// untilShutdown starts tasks. The shutdown ends their context, and waits for them. An error stops the server.
func (s *Server) untilShutdown(tasks ...jobs.Task) {
	s.running = append(s.running, jobs.Start(context.Background(), s.fail, tasks...))
}

// fail makes the server stop for err, if it is the first one.
func (s *Server) fail(err error) {
	if err == nil {
		return
	}
	select {
	case s.failed <- err:
	default:
	}
}
