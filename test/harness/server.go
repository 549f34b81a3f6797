package harness

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// Backend names a server that speaks the etcd API.
type Backend string

// The backends. If etcd fails a test, the test is wrong. If only keelson fails it, the
// test has found a problem.
const (
	Etcd    Backend = "etcd"
	Keelson Backend = "keelson"
)

// Backends returns the backends to test, which KEELSON_TEST_BACKEND can limit.
func Backends(t testing.TB) []Backend {
	t.Helper()
	switch name := os.Getenv("KEELSON_TEST_BACKEND"); name {
	case "":
		return []Backend{Etcd, Keelson}
	case string(Etcd), string(Keelson):
		return []Backend{Backend(name)}
	default:
		t.Fatalf("KEELSON_TEST_BACKEND=%q: it is etcd or keelson", name)
		return nil
	}
}

// Server is a backend with one data directory, which listens on one unix socket. Kill and
// Restart simulate a crash: the data and the endpoint stay the same. Once the server is healthy,
// an unexpected exit fails the test.
type Server struct {
	// Uncharged is how many MiB of resident memory the server's control group may not count:
	// the pages of the program are charged to whoever read them first. It is 0 without a group.
	Uncharged int

	*Process // the running process; replaced by Restart

	Backend  Backend
	Dir      string // holds the socket, the log and data/
	Socket   string
	Endpoint string // unix://<socket>
	Program  string // what Restart starts
	MayExit  bool   // each later start implies ExpectExit

	// Nodes has all nodes of the server's cluster, by number, including itself. Without a
	// cluster it has only the server.
	Nodes []*Server

	t    testing.TB
	name string // of the log file
	args []string
}

// AddArgs adds arguments for all later starts.
func (s *Server) AddArgs(args ...string) { s.args = append(s.args, args...) }

// StartServer starts the backend and waits until it is healthy. Further arguments are
// passed on; both backends use etcd's flags. DatastoreArgs chooses the place of keelson's
// data, unless args contain --datastore.
func StartServer(t testing.TB, backend Backend, args ...string) *Server {
	t.Helper()
	return StartProgram(t, backend, program(t, backend), args...)
}

// program returns the path of the backend's program.
func program(t testing.TB, backend Backend) string {
	t.Helper()
	if backend == Etcd {
		return Tool(t, "etcd")
	}
	return KeelsonBinary(t)
}

// StartProgram is StartServer for another program of the backend, such as another
// version.
func StartProgram(t testing.TB, backend Backend, program string, args ...string) *Server {
	t.Helper()
	s := NewServer(t, backend, program, args...)
	s.Restart()
	return s
}

// NewServer is StartProgram without the start, which Restart or TryRestart does later. If
// the server is a node of a cluster (see inCluster), the other nodes already run, until
// the test ends.
func NewServer(t testing.TB, backend Backend, program string, args ...string) *Server {
	t.Helper()
	if inCluster(backend) && !slices.Contains(args, "--initial-cluster") && !slices.Contains(args, "--datastore") {
		nodes := newNodes(t, backend, program, args)
		for _, other := range nodes[1:] {
			other.Start()
			other.watch()
		}
		return nodes[0]
	}
	s := newServer(t, backend, program, TempDir(t), "")
	if backend == Etcd {
		peer := "unix://" + filepath.Join(s.Dir, "peer.sock")
		s.args = append(s.args,
			"--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer,
			"--initial-cluster", "default="+peer)
	} else if !slices.Contains(args, "--datastore") {
		s.args = append(s.args, DatastoreArgs(t)...)
	}
	s.args = append(s.args, args...)
	return s
}

// newServer returns a server whose files in dir have names that end with number.
func newServer(t testing.TB, backend Backend, program, dir, number string) *Server {
	s := &Server{Backend: backend, Dir: dir, Program: program, t: t, name: string(backend) + number}
	s.Nodes = []*Server{s}
	s.Socket = filepath.Join(dir, "client"+number+".sock")
	s.Endpoint = "unix://" + s.Socket
	s.args = []string{
		"--data-dir", filepath.Join(dir, "data"+number),
		"--listen-client-urls", s.Endpoint,
		"--advertise-client-urls", s.Endpoint,
	}
	t.Cleanup(func() {
		if s.Process == nil {
			return
		}
		// A killed server cannot report a data race in its exit status.
		if bytes.Contains(s.Log(), []byte("WARNING: DATA RACE")) {
			t.Errorf("%s has a data race:\n%s", s.name, s.Log())
		}
		if t.Failed() {
			s.Kill()
			t.Logf("end of the log of %s (%s):\n%s", s.name, s.process.Cmd.ProcessState, s.LogTail(25))
		}
	})
	return s
}

// Restart ends the process with SIGKILL if it still runs, starts it again on the same
// data, and waits until it is healthy.
func (s *Server) Restart() {
	s.t.Helper()
	s.Start()
	s.AwaitReady()
}

// TryRestart is Restart for other goroutines than that of the test.
func (s *Server) TryRestart() error {
	s.Start()
	return s.awaitHealth()
}

// AwaitReady implements clustertest.Node.
func (s *Server) AwaitReady() {
	s.t.Helper()
	if err := s.awaitHealth(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *Server) awaitHealth() error {
	err := s.WaitReady(patience, func(ctx context.Context) error {
		status, body, err := s.Get(ctx, "/health?exclude=NOSPACE")
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("/health: %d %s", status, body)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", s.Backend, err)
	}
	s.watch()
	return nil
}

func (s *Server) watch() {
	if !s.MayExit {
		s.process.Watch(launch.FailTest(s.t))
	}
}

// Start implements clustertest.Node. It kills the process if it still runs.
func (s *Server) Start() {
	s.t.Helper()
	if s.Process != nil {
		s.Kill()
	}
	s.Process = StartProcess(s.t, s.Dir, s.name, s.Program, s.args...)
}

// Get sends an HTTP GET to the client socket.
func (s *Server) Get(ctx context.Context, path string) (status int, body string, err error) {
	return s.Do(ctx, http.MethodGet, path, "")
}

// Do sends an HTTP request to the client socket.
func (s *Server) Do(ctx context.Context, method, path, request string) (status int, body string, err error) {
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return DialUnix(ctx, s.Socket) },
	}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(request))
	if err != nil {
		return 0, "", err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

// TempDir is t.TempDir with a path short enough for a unix socket in it.
func TempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kt")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
