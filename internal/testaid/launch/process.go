// Package launch runs programs for tests and benchmarks, among them the installed PostgreSQL,
// PgBouncer, MariaDB and MySQL. It imports only the standard library, as test/harness does.
package launch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Patience limits a start, including recovery, and a shutdown. Normally they are much faster.
const Patience = 3 * time.Minute

// Process is a program that has been started.
type Process struct {
	Cmd *exec.Cmd // read its ProcessState only after Done

	logFile  string
	done     chan struct{}
	expected atomic.Bool // an exit is no crash
}

// Start starts cmd, and appends its output to logFile.
func Start(cmd *exec.Cmd, logFile string) (*Process, error) {
	out, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, logFile: logFile, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(p.done)
	}()
	return p, nil
}

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// PID is the process ID.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// ExpectExit keeps Watch from reporting the exit.
func (p *Process) ExpectExit() { p.expected.Store(true) }

// Watch calls report with the exit status and the log if the process exits before End or ExpectExit.
func (p *Process) Watch(report func(error)) {
	go func() {
		<-p.done
		if !p.expected.Load() {
			report(fmt.Errorf("%s exited unexpectedly (%s); the end of %s:\n%s", p.Cmd.Path, p.Cmd.ProcessState, p.logFile, p.logTail()))
		}
	}()
}

// End sends signal and waits for the exit. If that takes too long, it kills the process and returns an error.
func (p *Process) End(signal syscall.Signal) error {
	p.ExpectExit()
	if err := p.Cmd.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.done:
		return nil
	case <-time.After(Patience):
		p.Kill()
		return fmt.Errorf("%s was still running %v after the signal %q", p.Cmd.Path, Patience, signal)
	}
}

// Kill sends SIGKILL and waits for the exit.
func (p *Process) Kill() {
	p.ExpectExit()
	_ = p.Cmd.Process.Kill() // fails only if it has exited
	<-p.done
}

// Stop sends SIGTERM. Like a service manager, it accepts only status 0, or an exit through the signal itself.
func (p *Process) Stop() error {
	if err := p.End(syscall.SIGTERM); err != nil {
		return err
	}
	state := p.Cmd.ProcessState
	if state.Success() || state.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM {
		return nil
	}
	return fmt.Errorf("%w; the end of its log:\n%s", &exec.ExitError{ProcessState: state}, Tail(p.logFile, 10))
}

// WaitReady calls probe until it succeeds, the process exits, or the time is over.
func (p *Process) WaitReady(limit time.Duration, probe func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for {
		try, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := probe(try)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("ended with %s before it was ready\n%s", p.Cmd.ProcessState, p.logTail())
		case <-ctx.Done():
			return fmt.Errorf("not ready after %v: %w\n%s", limit, err, p.logTail())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (p *Process) logTail() string { return Tail(p.logFile, 30) }

// Tail returns the last lines of a file, or why it cannot be read.
func Tail(file string, lines int) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	b = bytes.TrimRight(b, "\n")
	at := len(b)
	for range lines {
		if at = bytes.LastIndexByte(b[:at], '\n'); at < 0 {
			return string(b)
		}
	}
	return string(b[at+1:])
}

// Run runs cmd to its end. The error includes its output.
func Run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd.Path, err, out)
	}
	return nil
}

// Children returns the IDs of the processes that p has started. It finds none after the exit, or without Linux's /proc.
func (p *Process) Children() (pids []int) {
	list, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.PID()))
	for field := range strings.FieldsSeq(string(list)) {
		if pid, err := strconv.Atoi(field); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
