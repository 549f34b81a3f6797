package clitest

import (
	"bufio"
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/pkg/listen/certtest"
)

// Process is a running server.
type Process struct {
	*exec.Cmd
	t     *testing.T
	lines chan string // of its log; closed at its end
	log   bytes.Buffer
	mu    sync.Mutex // guards log
}

// Says waits until the log contains text, and returns that line.
func (p *Process) Says(text string) string {
	p.t.Helper()
	deadline := time.After(2 * time.Minute)
	for {
		select {
		case line, ok := <-p.lines:
			if !ok {
				p.t.Fatalf("it ended without saying %q", text)
			}
			if strings.Contains(line, text) {
				return line
			}
		case <-deadline:
			p.t.Fatalf("it does not say %q", text)
		}
	}
}

// AwaitLog is like Says, but also finds the lines that Says has skipped. A background job may
// log before or after Ready.
func (p *Process) AwaitLog(text string) {
	p.t.Helper()
	if !p.Logged(text) {
		p.Says(text)
	}
}

// Signal sends s to the process.
func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// Ends waits for the end of the process and returns its exit code, or -1 after a signal.
func (p *Process) Ends() int {
	p.t.Helper()
	overdue := time.AfterFunc(2*time.Minute, func() { _ = p.Process.Signal(syscall.SIGQUIT) }) // it then logs its goroutines
	for range p.lines {                                                                        // the pipe must be empty before Wait
	}
	if !overdue.Stop() {
		p.t.Error("the process does not exit")
	}
	_ = p.Wait()
	return p.ProcessState.ExitCode()
}

// Logged reports whether the log contains text so far.
func (p *Process) Logged(text string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Contains(p.log.String(), text)
}

// StartProcess starts a server, which is killed when the test ends.
func StartProcess(t *testing.T, dir string, env []string, args ...string) *Process {
	t.Helper()
	p := &Process{Cmd: Command(dir, args...), t: t, lines: make(chan string, 10000)}
	p.Env = append(p.Env, env...)
	stderr, err := p.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.lines)
		for scan := bufio.NewScanner(stderr); scan.Scan(); {
			p.mu.Lock()
			p.log.WriteString(scan.Text() + "\n")
			p.mu.Unlock()
			p.lines <- scan.Text()
		}
	}()
	t.Cleanup(func() {
		if p.ProcessState == nil {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
		if t.Failed() {
			p.mu.Lock()
			defer p.mu.Unlock()
			t.Logf("log of pid %d:\n%s", p.Process.Pid, p.log.String())
		}
	})
	return p
}

// Ready is logged when a server has started.
const Ready = "ready to serve client requests"

// Connect returns a client that is closed when the test ends.
func Connect(t *testing.T, endpoint string) *clientv3.Client {
	t.Helper()
	return etcdtest.Connect(t, clientv3.Config{Endpoints: []string{endpoint}})
}

// Pair is a cluster of two nodes, so that either one alone has no majority. Node 0 also
// accepts certificates, whose names are users.
type Pair struct {
	t     *testing.T
	Dir   string
	nodes [2]*Process
}

// Endpoint returns the client URL of node i.
func (p *Pair) Endpoint(i int) string { return fmt.Sprintf("unix://%s/c%d", p.Dir, i) }

// As returns the flags that reach node 0 with a user's certificate.
func (p *Pair) As(user string) string {
	return fmt.Sprintf(" --from=unixs://%[1]s/localhost --cacert=%[1]s/ca.crt --cert=%[1]s/%[2]s.crt --key=%[1]s/%[2]s.key", p.Dir, user)
}

// Start starts node i without waiting for it.
func (p *Pair) Start(i int) {
	urls := p.Endpoint(i)
	args := []string{
		fmt.Sprint("--name=n", i), fmt.Sprint("--data-dir=d", i), "--advertise-client-urls=" + urls, "--heartbeat-interval=20", "--election-timeout=500",
		fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1", p.Dir), "--bcrypt-cost=4",
	}
	if i == 0 {
		urls += ",unixs://" + p.Dir + "/localhost"
		args = append(args, "--cert-file=localhost.crt", "--key-file=localhost.key", "--trusted-ca-file=ca.crt", "--client-cert-auth")
	}
	p.nodes[i] = StartProcess(p.t, p.Dir, nil, append(args, "--listen-client-urls="+urls)...)
}

// Stop shuts node i down.
func (p *Pair) Stop(i int) {
	p.nodes[i].Signal(syscall.SIGTERM)
	p.nodes[i].Ends()
}

// StartPair returns when both nodes are ready.
func StartPair(t *testing.T) *Pair {
	p := &Pair{t: t, Dir: testaid.ShortDir(t)}
	ca := certtest.New(t)
	ca.Write(t, filepath.Join(p.Dir, "ca.crt"))
	for _, name := range []string{"localhost", "root", "app"} {
		ca.Issue(t, p.Dir, name)
	}
	p.Start(0)
	p.Start(1)
	for _, node := range p.nodes {
		node.Says(Ready)
	}
	return p
}

// Server is a server that status asks.
type Server struct {
	*Process
	Dir, Endpoint string
	Status        string // the command
}

// Restart starts the server with other flags.
func (w *Server) Restart(t *testing.T, args ...string) {
	if w.Process != nil {
		w.Stop(syscall.SIGTERM)
	}
	w.Process = StartProcess(t, w.Dir, nil, append([]string{"--data-dir=data", "--bcrypt-cost=4", "--listen-client-urls=" + w.Endpoint}, args...)...)
	w.Says(Ready)
}

// Stop sends sig, and waits for the exit.
func (w *Server) Stop(sig syscall.Signal) {
	w.Signal(sig)
	w.Ends()
	w.Process = nil
}

// NewServer returns when the server is ready.
func NewServer(t *testing.T, args ...string) *Server {
	dir := testaid.ShortDir(t)
	w := &Server{Dir: dir, Endpoint: "unix://" + dir + "/k.sock"}
	w.Status = "status --endpoints=" + w.Endpoint
	w.Restart(t, args...)
	return w
}
