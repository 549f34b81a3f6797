package clitest

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// Process is a running server. If it exits unexpectedly, its test is aborted.
type Process struct {
	*exec.Cmd
	t        *testing.T
	expected atomic.Bool   // the test expects the exit
	exited   chan struct{} // closed when the log is complete and ProcessState is set
	grown    chan struct{} // signals a new line

	mu    sync.Mutex // guards the fields below
	lines []string   // of its log
	read  int        // how many of them Says has seen
}

// StartProcess starts a server, which is killed when the test ends.
func StartProcess(t *testing.T, dir string, env []string, args ...string) *Process {
	t.Helper()
	cmd := Command(dir, args...)
	cmd.Env = append(cmd.Env, env...)
	return start(t, cmd)
}

func start(t *testing.T, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{Cmd: cmd, t: t, exited: make(chan struct{}), grown: make(chan struct{}, 1)}
	stderr, err := p.StderrPipe()
	testaid.Must(t, err)
	testaid.Must(t, p.Start())
	go p.watch(stderr)
	t.Cleanup(func() {
		p.Signal(syscall.SIGKILL)
		p.Ends()
		if t.Failed() {
			t.Logf("the log of pid %d, %s:\n%s", p.Process.Pid, p.ProcessState, p.log())
		}
	})
	return p
}

func (p *Process) watch(stderr io.Reader) {
	defer close(p.exited)
	scan := bufio.NewScanner(stderr)
	scan.Buffer(nil, 1<<30)
	for scan.Scan() {
		p.mu.Lock()
		p.lines = append(p.lines, scan.Text())
		p.mu.Unlock()
		select {
		case p.grown <- struct{}{}:
		default:
		}
	}
	_ = p.Wait()
	if !p.expected.Load() && !provoked(p.ProcessState.ExitCode(), p.log()) {
		testaid.Abort(p.t, "a server exited unexpectedly: pid %d, %s, with this log:\n%s", p.Process.Pid, p.ProcessState, p.log())
	}
}

// provoked reports whether an exit is keelson's orderly response to the test's setup: it refused to start,
// or its node was removed. If the test needs that server, Says fails.
func provoked(code int, log string) bool {
	crashed := code < 0 || strings.Contains(log, "\ngoroutine ")
	refused := code != ExitOK && !crashed && !strings.Contains(log, Ready)
	return refused || code == ExitRemoved
}

func (p *Process) log() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.lines, "\n") + "\n"
}

// Says waits until the log contains text, and returns that line.
func (p *Process) Says(text string) string {
	p.t.Helper()
	ctx := testaid.Context(p.t)
	for exited := false; ; {
		if line, ok := p.skipTo(text); ok {
			return line
		}
		if exited {
			p.t.Fatalf("pid %d ended without saying %q: %s", p.Process.Pid, text, p.ProcessState)
		}
		select {
		case <-p.grown:
		case <-p.exited:
			exited = true
		case <-ctx.Done():
			p.t.Fatalf("pid %d does not say %q", p.Process.Pid, text)
		}
	}
}

func (p *Process) skipTo(text string) (line string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, line := range p.lines[p.read:] {
		p.read++
		if strings.Contains(line, text) {
			return line, true
		}
	}
	return "", false
}

// AwaitLog is like Says, but also finds the lines that Says has skipped. A background job may
// log before or after Ready.
func (p *Process) AwaitLog(text string) {
	p.t.Helper()
	if !p.Logged(text) {
		p.Says(text)
	}
}

// Logged reports whether the log contains text so far.
func (p *Process) Logged(text string) bool { return strings.Contains(p.log(), text) }

// ExpectExit must precede a step that makes a running server exit by itself.
func (p *Process) ExpectExit() { p.expected.Store(true) }

// Signal sends s to the process.
func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	if slices.Contains([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGKILL}, s) {
		p.ExpectExit()
	}
	if err := p.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Fatal(err)
	}
}

// Ends waits for the end of the process and returns its exit code, or -1 after a signal.
func (p *Process) Ends() int {
	p.t.Helper()
	p.ExpectExit()
	if !p.exitsWithin(2 * time.Minute) {
		p.Signal(syscall.SIGQUIT) // it then logs its goroutines
		p.exitsWithin(10 * time.Second)
		p.t.Fatalf("pid %d does not exit", p.Process.Pid)
	}
	return p.ProcessState.ExitCode()
}

func (p *Process) exitsWithin(limit time.Duration) bool {
	select {
	case <-p.exited:
		return true
	case <-time.After(limit):
		return false
	}
}
