package docspage

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/test/harness"
)

// gateway is the test's own address in a site.
const gateway = "10.0.0.100"

// Site is a private network, 10.0.0.0/16, without a route out. Its hosts reach the bucket "backups" at
// https://s3.example.com, and a heartbeat service at https://hc-ping.com. Both are stand-ins in this process.
type Site struct {
	CA         *Authority // every host trusts it
	Heartbeats atomic.Int64
	AllOptions bool // hosts serve TLS, clients use it, and StartFirst turns the other options on

	t     testing.TB
	dir   string
	work  chan func() // for the thread that is in the network
	boots int
}

// /proc/self shows the network of the main thread, so no site may get that one.
func init() { runtime.LockOSThread() }

// NewSite returns a site without hosts. It skips the test unless it runs as root.
func NewSite(t testing.TB) *Site {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can boot systemd in namespaces")
	}
	s := &Site{t: t, dir: harness.TempDir(t), CA: NewAuthority(t), work: make(chan func())}
	outside, err := os.Open("/proc/thread-self/ns/net")
	check(t, err)
	go func() {
		runtime.LockOSThread()
		for f := range s.work {
			f()
		}
		runtime.UnlockOSThread()
	}()
	// The thread must return to the pool. If it exited, Pdeathsig would kill the servers that it has started for other tests.
	t.Cleanup(func() {
		s.inside(func() error { return unix.Setns(int(outside.Fd()), unix.CLONE_NEWNET) })
		close(s.work)
		check(t, outside.Close())
	})
	s.inside(func() error { return unix.Unshare(unix.CLONE_NEWNET) })
	s.ip("link", "add", "name", "br0", "address", "02:00:00:00:ff:ff", "up", "type", "bridge")
	s.ip("address", "add", gateway+"/16", "dev", "br0")
	s.serve()
	return s
}

// inside calls f on a thread in the site's network, which its sockets and child processes inherit.
func (s *Site) inside(f func() error) {
	s.t.Helper()
	done := make(chan error)
	s.work <- func() { done <- f() }
	check(s.t, <-done)
}

func (s *Site) ip(args ...string) {
	s.t.Helper()
	cmd := exec.Command("ip", args...)
	cmd.Stderr = s.t.Output()
	s.inside(cmd.Run)
}

func (s *Site) serve() {
	backend := s3mem.New()
	check(s.t, backend.CreateBucket("backups"))
	services := http.NewServeMux()
	services.Handle("s3.example.com/", gofakes3.New(backend).Server())
	services.HandleFunc("hc-ping.com/", func(http.ResponseWriter, *http.Request) { s.Heartbeats.Add(1) })
	cert, key := filepath.Join(s.dir, "services.crt"), filepath.Join(s.dir, "services.key")
	s.CA.Issue(cert, key, false, "s3.example.com", "hc-ping.com")
	pair, err := tls.LoadX509KeyPair(cert, key)
	check(s.t, err)
	server := &httptest.Server{Config: &http.Server{Handler: services}, TLS: &tls.Config{Certificates: []tls.Certificate{pair}}}
	s.inside(func() (err error) {
		server.Listener, err = net.Listen("tcp", gateway+":443")
		return err
	})
	server.StartTLS()
	s.t.Cleanup(server.Close)
	s.t.Cleanup(server.CloseClientConnections) // those of hosts that have lost power
}
