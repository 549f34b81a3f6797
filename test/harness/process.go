package harness

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

const patience = launch.Patience

// Process is a running program. It is ended by its process id, at the latest at the end
// of its test.
type Process struct {
	LogFile string
	process *launch.Process
}

// suiteVariable matches the variables of the test suites that a server would report as misspelled settings.
var suiteVariable = regexp.MustCompile(`^KEELSON_(CACHE|DEB|HELM|RACE)=`)

// StartProcess starts the program at path. Its output is appended to dir/<name>.log.
func StartProcess(t testing.TB, dir, name, path string, args ...string) *Process {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir = dir
	cmd.Env = slices.DeleteFunc(cmd.Environ(), suiteVariable.MatchString)
	cmd.SysProcAttr = launch.EndWithParent(syscall.SIGKILL)
	logFile := filepath.Join(dir, name+".log")
	p, err := launch.Start(cmd, logFile)
	if err != nil {
		t.Fatalf("starting %s: %v", name, err)
	}
	t.Cleanup(p.Kill)
	return &Process{LogFile: logFile, process: p}
}

// WriteProgram is os.WriteFile for an executable. It blocks forks meanwhile: a child that inherits
// the open file would make the program fail with "text file busy".
func WriteProgram(path string, data []byte, mode os.FileMode) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, data, mode)
}

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.process.Done() }

// PID is the process id.
func (p *Process) PID() int { return p.process.PID() }

// ExpectExit announces that the process of a Server will exit without Kill or Stop, which otherwise fails the test.
func (p *Process) ExpectExit() { p.process.ExpectExit() }

// Kill ends the process with SIGKILL and waits for its end.
func (p *Process) Kill() { p.process.Kill() }

// Stop ends the process with SIGTERM. Like a service manager, it returns an error unless
// the process exits with status 0 within three minutes, or through the signal itself.
func (p *Process) Stop() error { return p.process.Stop() }

// Log returns everything the process has written.
func (p *Process) Log() []byte {
	b, err := os.ReadFile(p.LogFile)
	if err != nil {
		return []byte(err.Error())
	}
	return b
}

// LogTail returns the last lines that the process has written.
func (p *Process) LogTail(lines int) string { return launch.Tail(p.LogFile, lines) }

// WaitReady calls probe until it succeeds, the process ends, or the time is over.
func (p *Process) WaitReady(limit time.Duration, probe func(context.Context) error) error {
	return p.process.WaitReady(limit, probe)
}
