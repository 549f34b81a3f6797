package embed

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/format/clusterid"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/gateway"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/server"
	"github.com/keelson-io/keelson/pkg/space"
)

// Server is a running keelson.
type Server struct {
	clusterID atomic.Uint64 // of the data that was opened last

	set *settings
	log *logrus.Entry

	endpoints []string
	advertise []string

	certs     *listen.Certs // nil without TLS
	listeners []boundListener
	backend   *backend
	api       *server.Server
	reporter  *health.Reporter
	grpc      *grpc.Server
	gateway   *gateway.Gateway // nil: no JSON
	traces    *traces          // nil: none are exported

	mux, metricsMux *listen.Mux  // of the client and of the metrics URLs
	http, metrics   *http.Server // what they take for HTTP

	serving sync.WaitGroup // accept loops, servers and watchCertificates
	closing chan struct{}  // closed by shutdown
	failed  chan error     // the first failure; has room for one
	ready   chan struct{}  // closed by markReady
	stop    chan struct{}  // closed by Close
	once    sync.Once
	done    chan struct{} // closed when everything has ended; then err is set
	err     error
}

// boundListener is a listener and its URL.
type boundListener struct {
	net.Listener            // nil if it is that of another URL: see both
	url          listen.URL // with the port it got
	metrics      bool
	certs        *listen.Certs // nil without TLS
	both         bool          // an https and an http URL have this address
}

// Start starts a server that runs until ctx ends, Close is called or its
// storage fails. When it returns, the server answers; on a node of a cluster,
// what needs a leader waits for one (see Ready). The error is ErrConfig,
// listen.ErrInUse, eventlog.ErrLocked if another keelson has the data, or
// another that says why the data cannot be served.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	set, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	s := &Server{
		set:    set,
		log:    set.Logger,
		failed: make(chan error, 1),
		stop:   make(chan struct{}),
		done:   make(chan struct{}),
		ready:  make(chan struct{}),

		closing: make(chan struct{}),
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
	s.logWarnings()
	if s.backend.node == nil {
		s.markReady()
	}
	go s.supervise(ctx)
	return s, nil
}

// Endpoint is the first URL that clients can use, in clientv3's notation.
func (s *Server) Endpoint() string { return s.endpoints[0] }

// Endpoints are all of them, in the order of ListenClientURLs, with the ports
// that were picked for port 0.
func (s *Server) Endpoints() []string { return slices.Clone(s.endpoints) }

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
// the data, the addresses.
func (s *Server) open(ctx context.Context) (err error) {
	if s.set.secure() {
		if err := s.makeCertificate(); err != nil {
			return err
		}
		if s.certs, err = listen.LoadCertsPatiently(ctx, s.set.tls, s.log); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	if err := s.set.maybeImportEtcd(ctx); err != nil {
		return durable.Explain(err, s.set.DataDir)
	}
	if err := s.set.backups.Restore(ctx, s.set.data); err != nil {
		return err
	}
	s.clusterID.Store(clusterid.Legacy) // for datastores that store none
	s.set.data.OnClusterID = s.clusterID.Store
	s.set.data.LocalClients = !slices.ContainsFunc(slices.Concat(s.set.client, s.set.http), func(u listen.URL) bool { return u.Network() != "unix" })
	// The data first: its lock says whether a socket in the data directory
	// may be replaced.
	if s.backend, err = openBackend(ctx, s.set); err != nil {
		return durable.Explain(err, s.set.place.Directory())
	}
	if err := s.listen(ctx, s.set.client, false); err != nil {
		return err
	}
	if err := s.listen(ctx, s.set.metrics, true); err != nil {
		return err
	}
	if s.advertise = s.set.advertise; len(s.advertise) == 0 {
		s.advertise = s.defaultAdvertise()
	}
	if err := s.listenHTTP(ctx); err != nil {
		return err
	}
	if err := s.backend.load(ctx); err != nil {
		return err
	}
	if err := s.set.backups.RefuseEmpty(ctx, s.backend.forBackups()); err != nil {
		return err
	}
	s.logIfEmpty()
	return s.build()
}

func (s *Server) listen(ctx context.Context, urls []listen.URL, metrics bool) error {
	for _, u := range urls {
		if s.shareListener(u, metrics) {
			continue
		}
		opt := listen.SocketOptions{Mode: s.set.SocketMode, Group: s.set.SocketGroup, ReusePort: s.set.SocketReusePort}
		l, err := listen.Patiently(ctx, u, opt, s.log)
		for space.IsFull(err) && s.backend.data.MakeRoom() { // a unix socket takes an inode
			l, err = listen.Patiently(ctx, u, opt, s.log)
		}
		if err != nil {
			if u.Network() == "unix" {
				err = durable.Explain(err, filepath.Dir(u.Address))
			}
			return err
		}
		b := boundListener{Listener: l, url: u, metrics: metrics}
		if u.Network() == "tcp" {
			_, port, err := net.SplitHostPort(l.Addr().String())
			if err != nil {
				return err
			}
			b.url.Address = net.JoinHostPort(u.Host(), port)
		}
		if u.Secure() {
			b.certs = s.certs
		}
		s.addListener(b)
	}
	return nil
}

func (s *Server) addListener(b boundListener) {
	s.listeners = append(s.listeners, b)
	if !b.metrics {
		s.endpoints = append(s.endpoints, reachable(b.url).String())
	}
}

// shareListener reports whether an existing listener has the address of u, with only one of
// the two using TLS. That listener then serves both.
func (s *Server) shareListener(u listen.URL, metrics bool) bool {
	i := slices.IndexFunc(s.listeners, func(b boundListener) bool {
		return b.metrics == metrics && b.url.SamePlace(u) && b.url.Secure() != u.Secure()
	})
	if i < 0 {
		return false
	}
	s.listeners[i].both, s.listeners[i].certs = true, s.certs
	s.addListener(boundListener{url: u, metrics: metrics})
	return true
}

// reachable is u as a client on this machine writes it.
func reachable(u listen.URL) listen.URL {
	if !u.Wildcard() {
		return u
	}
	_, port, _ := net.SplitHostPort(u.Address)
	host := "127.0.0.1"
	if ip := net.ParseIP(u.Host()); ip != nil && ip.To4() == nil {
		host = "::1"
	}
	u.Address = net.JoinHostPort(host, port)
	return u
}

func (s *Server) closeListeners() {
	for _, l := range s.listeners {
		if l.Listener != nil {
			_ = l.Close() // and removes unix sockets
		}
	}
}

// logWarnings warns about settings that are allowed but unwise.
func (s *Server) logWarnings() {
	if s.set.noSocket {
		s.log.WithField("data-dir", s.set.DataDir).Warnf("no unix socket was created in the data directory: its path would exceed the system's limit of %d bytes; set a shorter one with --listen-client-urls=unix:///run/keelson.sock,%s", listen.MaxSocketPath, DefaultClientURL)
	}
	if len(s.set.unreachable) > 0 {
		s.log.WithField("advertise", strings.Join(s.advertise, ",")).Warnf("clients cannot connect to %s, so the member list has other URLs: set --advertise-client-urls to an address that clients reach", strings.Join(s.set.unreachable, ","))
	}
	if len(s.set.weakSuites) > 0 {
		s.log.WithField("cipher-suites", strings.Join(s.set.weakSuites, ",")).Warn("these cipher suites are insecure, and keelson does not offer them")
	}
	for _, b := range s.listeners {
		s.warnOfSocketDir(b.url)
		if b.url.Secure() || b.url.Loopback() {
			if b.url.Secure() && s.set.TLS.TrustedCAFile == "" && !b.url.Loopback() && !b.metrics {
				s.log.WithField("url", b.url.String()).Warn("every machine that reaches this address can read and write everything: require client certificates with --client-cert-auth and --trusted-ca-file")
			}
			continue
		}
		if !b.metrics {
			s.log.WithField("url", b.url.String()).Warn("every machine that reaches this address can read and write everything, unencrypted: use https:// with --cert-file, --key-file and --client-cert-auth, or listen on 127.0.0.1 or a unix socket")
		}
	}
	if n := s.backend.node; n != nil {
		for _, u := range n.PeerURLs() {
			if (!u.Secure() || s.set.peersUnverified()) && !u.Loopback() {
				s.log.WithField("url", u.String()).Warn("every machine that reaches this address can write everything as a node of the cluster would: use https:// with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
			}
		}
	}
	if info, err := os.Stat(s.set.DataDir); err == nil && info.Mode().Perm()&0o077 != 0 {
		s.log.WithFields(logrus.Fields{"data-dir": s.set.DataDir, "mode": fmt.Sprintf("%04o", info.Mode().Perm())}).Warn("other users of this machine can read the data directory: run chmod 700 on it")
	}
}

// logIfEmpty logs that the store is empty, so that an operator who expected data can look
// for it elsewhere.
func (s *Server) logIfEmpty() {
	if revision, _ := s.backend.newest().store.Revision(); revision > 1 || s.backend.node != nil && !s.backend.node.IsNew() {
		return
	}
	field := "datastore"
	if s.set.place.Directory() != "" {
		field = "data-dir"
	}
	s.log.WithField(field, s.set.place.String()).Info("new, empty data: nothing was ever written here; if you expected data, check --data-dir and --datastore")
}

// warnOfSocketDir warns if other users may access a socket but not its directory.
func (s *Server) warnOfSocketDir(u listen.URL) {
	if u.Network() != "unix" || s.set.SocketGroup == "" && s.set.SocketMode&0o066 == 0 {
		return
	}
	dir := filepath.Dir(u.Address)
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o011 == 0 {
		s.log.WithField("url", u.String()).Warnf("the socket's mode lets other users connect, but they have no access to %s: put the socket into another directory with --listen-client-urls", dir)
	}
}

// deriveID derives a member or cluster id from a name. Invariant: never 0,
// which means "none" on the wire.
func deriveID(parts ...string) uint64 {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return max(1, binary.BigEndian.Uint64(sum[:8]))
}

// supervise ends the server when it must end.
func (s *Server) supervise(ctx context.Context) {
	defer close(s.done)
	var err error
	select {
	case <-ctx.Done():
	case <-s.stop:
	case err = <-s.failed:
		s.log.WithError(err).Error("stopping after a failure")
	}
	stopErr := s.shutdown()
	if err != nil && !errors.Is(stopErr, err) {
		stopErr = errors.Join(err, stopErr)
	}
	s.err = stopErr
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
