package systems

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// Server is a running system with one or several processes.
type Server struct {
	System
	Dir   string        // with data/, the sockets and the log
	Ready time.Duration // from the start of the process to its first answer

	program   string
	pprof     bool
	places    []place // of the processes
	processes []*process
	replacing sync.Mutex            // guards processes while StartNode and Memory may overlap
	ended     chan struct{}         // closed when a process has ended unexpectedly
	crash     atomic.Pointer[error] // the first such exit
	dialed    atomic.Int64          // spreads the clients over the processes
	gone      Usage                 // of the processes that KillNode has ended
	database  *launch.Server        // or nil
	pg        *launch.Postgres      // the same, if it is PostgreSQL
	router    namespace             // connects the processes of an isolated system
	closers   []func()              // release proxies, namespaces and the like after the processes have ended
}

// process is one instance of a system.
type process struct {
	cmd      *exec.Cmd
	endpoint string
	log      *logPipe      // nil unless the system is isolated
	done     chan struct{} // closed when it has ended
	killed   atomic.Bool   // its end is expected
}

// Start starts the program on the data in dir, if there is any, and waits until it
// answers a linearizable read. With pprof it serves profiles, if it can.
func (s System) Start(ctx context.Context, program, dir string, pprof bool) (*Server, error) {
	data := filepath.Join(dir, "data")
	mode := os.FileMode(0o700)
	if s.postgres != nil || s.mariadb {
		mode = 0o711 // dir contains another user's files
	}
	if err := os.MkdirAll(filepath.Join(data, s.below), mode); err != nil {
		return nil, err
	}
	srv := &Server{System: s, Dir: dir, program: program, pprof: pprof, ended: make(chan struct{})}
	var err error
	if srv.places, err = srv.startBelow(data); err != nil {
		srv.stopBelow(syscall.SIGQUIT)
		return nil, err
	}
	began := time.Now()
	if err = srv.startAll(ctx); err != nil {
		srv.Kill()
		return nil, fmt.Errorf("%s: %w\n%s", s.Name, err, srv.LogTail())
	}
	srv.Ready = time.Since(began)
	return srv, nil
}

// startAll starts the processes: the instances on a database one by one, and others
// together.
func (s *Server) startAll(ctx context.Context) error {
	for _, p := range s.places {
		started, err := s.startProcess(p)
		if err != nil {
			return err
		}
		s.processes = append(s.processes, started)
		if s.Nodes == 0 && s.tenants == 0 {
			if err := started.waitReady(ctx); err != nil {
				return err
			}
		}
	}
	for _, started := range s.processes {
		if err := started.waitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startBelow starts the database, if the system needs one, and returns the places for the
// files of its processes.
func (s *Server) startBelow(data string) (places []place, err error) {
	first := place{data: data, socket: filepath.Join(s.Dir, "client.sock"), postgres: postgresDir(data), sharing: s.instances}
	networks, err := s.startNetworks(max(s.Nodes, s.instances, 1))
	if err != nil {
		return nil, err
	}
	switch {
	case s.Nodes > 0:
		return s.nodePlaces(data, networks)
	case s.tenants > 0:
		return s.tenantPlaces(first)
	case s.mariadb:
		first.mariadb, err = s.startMariaDB(filepath.Join(data, "my"))
	case s.postgres == nil:
		return []place{first}, nil
	case s.delay > 0 || s.isolated:
		first.postgres, err = s.startManagedPostgres(first.postgres)
	default:
		_, err = s.startPostgres(first.postgres, nil)
	}
	if err != nil {
		return nil, err
	}
	if s.delay > 0 || s.isolated {
		near, target := "127.0.0.1:0", &first.postgres
		if s.mariadb {
			near, target = filepath.Join(s.Dir, "proxy.sock"), &first.mariadb
		}
		if s.isolated {
			near = routerAddress + ":0"
		}
		// Delaying only the answers takes half as many timers.
		if *target, err = s.addProxy(near, *target, 0, s.delay); err != nil {
			return nil, err
		}
	}
	for i, network := range networks {
		p := first
		p.network = network
		if i > 0 {
			p.data = filepath.Join(data, fmt.Sprint("instance", i))
			p.socket = filepath.Join(s.Dir, fmt.Sprintf("client%d.sock", i))
		}
		places = append(places, p)
	}
	return places, nil
}

// addProxy returns the address of a proxy that ends with the server.
func (s *Server) addProxy(address, target string, requestDelay, answerDelay time.Duration) (bound string, err error) {
	err = s.router.do(func() error {
		p, err := startProxy(address, target, requestDelay, answerDelay)
		if err == nil {
			s.closers, bound = append(s.closers, p.Close), p.Address()
		}
		return err
	})
	return bound, err
}

// startProcess starts a process without waiting until it is ready.
func (s *Server) startProcess(p place) (*process, error) {
	if err := os.MkdirAll(p.data, 0o700); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(filepath.Join(s.Dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	args := s.args(p)
	if s.pprof && s.Pprof {
		args = append(args, "--enable-pprof")
	}
	cmd, group := exec.Command(s.program, args...), ""
	if s.syncDelay > 0 { // -D keeps the process ID, and seccomp spares the other system calls
		cmd = exec.Command("strace", slices.Concat(straceArgs(s.syncDelay), []string{"-D", "--seccomp-bpf"}, cmd.Args)...)
	}
	if s.Limit > 0 {
		if group, err = newMemoryGroup(s.Limit); err != nil {
			return nil, err
		}
		cmd = exec.Command("sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}, cmd.Args...)...)
	}
	started := &process{cmd: cmd, endpoint: "unix://" + p.socket, done: make(chan struct{})}
	if p.node != nil {
		started.endpoint = p.node.client
	} else {
		_ = os.Remove(p.socket)
	}
	started.cmd.Dir = p.data // kine's default database is relative to the working directory
	started.cmd.Stdout, started.cmd.Stderr = log, log
	if s.isolated {
		if started.log, err = newLogPipe(log.Name()); err != nil {
			return nil, err
		}
		s.closers = append(s.closers, started.log.close)
		cmd.Stdout, cmd.Stderr = started.log.w, started.log.w
	}
	started.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.network.do(func() error { return startWithSlack(cmd, s.slack) }); err != nil {
		_ = os.Remove(group)
		return nil, err
	}
	go func() {
		_ = started.cmd.Wait()
		_ = os.Remove(group) // there may be none
		close(started.done)
		if !started.killed.Load() {
			s.crashed(fmt.Errorf("%s exited (%s)", started.endpoint, cmd.ProcessState))
		}
	}()
	return started, nil
}

func (s *Server) crashed(err error) {
	if s.crash.CompareAndSwap(nil, &err) {
		close(s.ended)
	}
}

// startWithSlack starts cmd with a timer slack, which it inherits from the starting thread.
// 0 keeps the default.
func startWithSlack(cmd *exec.Cmd, slack time.Duration) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) }()
	return cmd.Start()
}

// dial connects to the address for clients.
func (p *process) dial(ctx context.Context) (net.Conn, error) {
	var dialer net.Dialer
	if socket, ok := strings.CutPrefix(p.endpoint, "unix://"); ok {
		return dialer.DialContext(ctx, "unix", socket)
	}
	return dialer.DialContext(ctx, "tcp", strings.TrimPrefix(p.endpoint, "http://"))
}

// longestStart is long enough for kine to VACUUM some gigabytes, and for a node to receive tens of them.
const longestStart = 15 * time.Minute

// probePause is the pause between probes of a server that listens, but does not answer
// yet since it waits for others or for data.
const probePause = 20 * time.Millisecond

// waitReady first waits for the socket: a gRPC client that finds none waits longer for
// its next attempt than a server takes to start.
func (p *process) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, longestStart)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		if conn, err := p.dial(ctx); err == nil {
			_ = conn.Close()
			if err := p.probe(ctx); err == nil {
				return nil
			}
			tick.Reset(probePause)
		}
		select {
		case <-p.done:
			return fmt.Errorf("ended with %s before it was ready", p.cmd.ProcessState)
		case <-ctx.Done():
			return errors.New("not ready in time")
		case <-tick.C:
		}
	}
}

func (p *process) probe(ctx context.Context) error {
	c, err := client(p)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err = c.Get(ctx, "ready")
	return err
}

// client opens a connection that spreads its requests over the processes in turn.
func client(processes ...*process) (*clientv3.Client, error) {
	var endpoints []string
	for _, p := range processes {
		endpoints = append(endpoints, p.endpoint)
	}
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 10 * time.Second, Logger: zap.NewNop()})
}

// Client opens a new connection: to all nodes of a cluster, or to one process, each in
// turn.
func (s *Server) Client() (*clientv3.Client, error) {
	if s.Nodes > 0 {
		return client(s.processes...)
	}
	n := int(s.dialed.Add(1) - 1)
	return client(s.processes[n%len(s.processes)])
}

// Processes returns the number of processes.
func (s *Server) Processes() int { return len(s.processes) }

// HTTP sends a request to the client address of process i.
func (s *Server) HTTP(ctx context.Context, i int, method, path string) ([]byte, error) {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return s.processes[i].dial(ctx)
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	return body, err
}

// Usage returns the usage of the server's processes and of its database.
func (s *Server) Usage() (Usage, error) {
	total := s.gone
	for _, p := range s.processes {
		if p.killed.Load() {
			continue
		}
		u, err := ReadUsage(p.cmd.Process.Pid)
		if err != nil {
			return total, err
		}
		total.CPU += u.CPU
		total.Written += u.Written
		total.Read += u.Read
		total.RSS += u.RSS
		total.Largest = max(total.Largest, u.PeakRSS)
	}
	return s.addDatabaseUsage(total)
}

// ResetPeak sets Usage.Largest to the current memory.
func (s *Server) ResetPeak() error {
	for _, p := range s.processes {
		if err := ResetPeak(p.cmd.Process.Pid); err != nil {
			return err
		}
	}
	return nil
}

// Done returns a channel that is closed when a process has ended.
func (s *Server) Done() <-chan struct{} { return s.ended }

// Kill kills the processes and waits until they have ended.
func (s *Server) Kill() {
	for _, p := range s.processes {
		_ = p.cmd.Process.Kill() // fails only if it has ended
		<-p.done
	}
	s.stopBelow(syscall.SIGQUIT)
}

func (s *Server) stopBelow(signal syscall.Signal) {
	for _, release := range s.closers {
		release()
	}
	s.closers = nil
	if s.database != nil {
		s.stopDatabase(signal)
	}
}

// Stop ends the processes with SIGTERM, and after a minute with SIGKILL.
func (s *Server) Stop() {
	for _, p := range s.processes {
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
	}
	patience := time.NewTimer(time.Minute)
	defer patience.Stop()
	for _, p := range s.processes {
		select {
		case <-p.done:
		case <-patience.C:
			s.Kill()
			return
		}
	}
	s.stopBelow(syscall.SIGINT)
}

// LogTail returns the end of what the process has logged, and how the first process has exited.
func (s *Server) LogTail() string {
	b, err := os.ReadFile(filepath.Join(s.Dir, "log"))
	if err != nil {
		return err.Error()
	}
	tail := string(b[max(0, len(b)-4000):])
	if crash := s.crash.Load(); crash != nil {
		tail += (*crash).Error()
	}
	return tail
}
