// Package clitest runs the keelson command for tests, in the test's process or as a child.
package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// AuthOff warns that a copy has no authentication.
const AuthOff = "authentication is off"

// Words splits a command as a shell does, as far as the page needs it.
func Words(command string) (all []string) {
	for i, part := range strings.Split(command, "'") {
		if i%2 == 1 { // quoted
			all[len(all)-1] += part
		} else {
			all = append(all, strings.Fields(part)...)
		}
	}
	return all
}

// With this variable, the test binary runs as the command keelson.
const beCommand = "KEELSON_TEST_BE_THE_COMMAND"

// Main is the TestMain of every package that starts keelson as a child.
func Main(m *testing.M) {
	if !tier.Runs("gate") { // the heaps of quick tests are small; a server soon applies its own policy
		debug.SetGCPercent(400)
	}
	if os.Getenv(beCommand) != "" {
		_ = os.Unsetenv(beCommand)
		os.Exit(root.Execute(os.Args[1:]))
	}
	_ = os.Setenv("TZ", "UTC") // commands print local times
	os.Exit(m.Run())
}

// Command returns keelson with args, in dir, with a clean environment.
func Command(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Dir = dir
	cmd.Env = []string{beCommand + "=1", "PATH=" + os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0"}
	// A test that forgets its mock must reach neither AWS nor a metadata service.
	cmd.Env = append(cmd.Env, "AWS_ENDPOINT_URL_S3=unset://", "AWS_EC2_METADATA_DISABLED=true")
	return cmd
}

// Exec runs a command to its end.
func Exec(t *testing.T, dir string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	cmd := Command(dir, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.WaitDelay = time.Minute // some pipes may stay open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop := context.AfterFunc(testaid.Context(t), func() { _ = cmd.Process.Signal(syscall.SIGQUIT) }) // it then prints its goroutines
	defer stop()
	err := cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}

// Prints runs a command, and checks its exit code and that its output has all texts.
func Prints(t *testing.T, code int, line string, texts ...string) (output string) {
	t.Helper()
	got, stdout, stderr := Exec(t, t.TempDir(), strings.Fields(line)...)
	output = stdout + stderr
	if got != code {
		t.Errorf("keelson %s: exit code %d, want %d:\n%s", line, got, code, output)
	}
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Errorf("keelson %s does not print %q:\n%s", line, text, output)
		}
	}
	return output
}

// StaleText warns of a read without a majority.
const StaleText = "may be stale"

// ErrOf drops the first result of a call.
func ErrOf(_ any, err error) error { return err }

// PrintsLine runs a command that must end with code, and checks its output, which must be one
// line.
func PrintsLine(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	got, stdout, stderr := Exec(t, t.TempDir(), args...)
	if all := stdout + stderr; got != code || !strings.Contains(all, want) || strings.Count(all, "\n") != 1 {
		t.Errorf("keelson %s: exit code %d, want %d and one line with %q\n%s", strings.Join(args, " "), got, code, want, all)
	}
}

// Finds runs a command on the data at from and compares its whole output.
func Finds(t *testing.T, from, want string, args ...string) {
	t.Helper()
	stdout, stderr, code := Run(t, nil, append(args, "--from="+from)...)
	got := strings.ReplaceAll(stdout+stderr, from, "PLACE")
	got = regexp.MustCompile(`(?m)^The history .*\n`).ReplaceAllString(got, "") // it depends on the kind of source
	if code != ExitOK {
		got += fmt.Sprintf("exit code %d\n", code)
	}
	if got != want {
		t.Errorf("keelson %s:\n%s\nwant\n%s", strings.Join(args, " "), got, want)
	}
}

// BelongTo checks the owner of everything in dir.
func BelongTo(t *testing.T, uid int, dir string) {
	t.Helper()
	testaid.Must(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != uid {
			t.Errorf("%s does not belong to %d", path, uid)
		}
		return err
	}))
}

// Run runs a command in this process.
func Run(t *testing.T, environ []string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return RunOn(t, hostOf(t), environ, args...)
}

// RunOn is Run on the machine h.
func RunOn(t *testing.T, h system.Host, environ []string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	overdue := time.AfterFunc(5*time.Minute, func() { testaid.Abort(t, "keelson %s hangs", strings.Join(args, " ")) })
	defer overdue.Stop()
	code = root.Run(cli.WithHost(testaid.UntilAbort(t), h), args, environ, &out, &errs)
	return out.String(), errs.String(), code
}

// MustRun runs a command that must succeed, and returns its standard output.
func MustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, code := Run(t, nil, args...)
	if code != ExitOK {
		t.Fatalf("keelson %s: exit code %d, %s", strings.Join(args, " "), code, errs)
	}
	return out
}

// AllWell is the verdict of a status without findings.
const AllWell = "All is well."

// Warned is the verdict with only warnings, as for a single server without a backup on another disk.
const Warned = "No problem found"

// Settles repeats a command until it has the exit code and prints all texts,
// as for testaid.Shows. Runs of spaces count as one.
func Settles(t *testing.T, code int, line string, texts ...string) string {
	t.Helper()
	running := testaid.UntilAbort(t)
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		args := strings.Fields(line)
		if time.Since(began) > 30*time.Second { // the machine is busy
			args = append(args, "--timeout=20s")
		}
		stdout, stderr, got := Run(t, nil, args...)
		flat := strings.Join(strings.Fields(stdout+stderr), " ")
		if got == code && testaid.Shows(t, flat, texts...) {
			return stdout
		}
		if time.Since(began) > 3*time.Minute || running.Err() != nil {
			t.Fatalf("keelson %s: exit code %d, want %d and %q:\n%s%s", line, got, code, texts, stdout, stderr)
		}
	}
}

// The documented exit codes.
const (
	ExitOK = iota
	ExitFailed
	ExitUsage
	ExitRemoved
	ExitUnchecked
)
