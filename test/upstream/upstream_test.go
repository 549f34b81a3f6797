// Package upstream runs etcd's own tests of clients and clusters, the packages common and
// e2e of go.etcd.io/etcd/tests/v3, against keelson instead of etcd, with all their flags.
// common_test.go and e2e_test.go list the tests that keelson fails and those that do not
// run, with the reasons.
package upstream

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/test/harness"
)

// suite is a package of etcd's tests.
type suite struct {
	pkg       string      // below go.etcd.io/etcd/tests/v3
	different []exception // keelson fails these on purpose; one that passes is an error
	leftOut   []exception // not run, since they say nothing about keelson
}

// exception says why some tests are not expected to pass. A pattern must match a whole
// name, including those of subtests.
type exception struct {
	why   string
	tests []string
}

// limit applies to one test with its subtests. The longest ones take a minute.
const limit = 5 * time.Minute

// run runs each test in its own process, several at once: they mostly wait.
func (s suite) run(t *testing.T) {
	bin := t.TempDir()
	installAsEtcd(t, bin)
	program, dir := build(t, bin, "go.etcd.io/etcd/tests/v3/"+s.pkg)
	list := exec.CommandContext(t.Context(), program, "-test.list=.")
	list.Dir = dir
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%s -test.list=.: %v", program, err)
	}
	names := strings.Fields(string(out))
	for _, e := range slices.Concat(s.different, s.leftOut) {
		for _, pattern := range e.tests {
			if !slices.ContainsFunc(names, func(name string) bool { return matches(top(pattern), name) }) {
				t.Errorf("there is no test %s: take it out of the lists", pattern)
			}
		}
	}
	var total tally
	t.Cleanup(func() { // after all have ended
		for _, e := range s.leftOut {
			t.Logf("left out, since %s: %s", e.why, strings.Join(e.tests, ", "))
		}
		t.Logf("of %s %d tests pass, %d fail as known, %d do not apply", s.pkg, total.passed.Load(), total.differ.Load(), total.skipped.Load())
	})
	var alone sync.RWMutex
	for _, name := range names {
		if find(s.leftOut, name) != nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			once := func(lock sync.Locker) outcome {
				lock.Lock()
				defer lock.Unlock()
				cmd := inOwnNetwork(program, "-bin-dir="+bin, "-test.v", "-test.timeout="+limit.String(), "-test.run=^"+name+"$")
				cmd.Dir = dir // they expect certificates next to it
				cmd.Env = append(os.Environ(), "TMPDIR="+harness.TempDir(t))
				return s.judge(t, name, cmd)
			}
			o := once(alone.RLocker())
			if len(o.wrong) > 0 { // with several at once, a test may have been too slow
				t.Logf("again, by itself, since\n%s", strings.Join(o.wrong, "\n"))
				o = once(&alone)
			}
			total.passed.Add(int64(o.count["PASS"]))
			total.differ.Add(int64(o.count["FAIL"]))
			total.skipped.Add(int64(o.count["SKIP"]))
			for _, wrong := range o.wrong {
				t.Error(wrong)
			}
			if o.count["PASS"]+o.count["FAIL"] == 0 {
				t.Skip("etcd's test skips itself")
			}
		})
	}
}

// tally counts tests without subtests.
type tally struct{ passed, differ, skipped atomic.Int64 }

// outcome is the result of a test with its subtests.
type outcome struct {
	count map[string]int // tests without subtests, by PASS, FAIL and SKIP
	wrong []string       // results that disagree with the list of differences
}

// judge runs one test, and compares its result with the list of differences.
func (s suite) judge(t *testing.T, name string, cmd *exec.Cmd) outcome {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); errors.Is(err, fs.ErrPermission) {
		t.Skip("there is no network of its own for the ports that etcd's tests name: the right to one (CAP_SYS_ADMIN) is missing")
	} else if err != nil {
		t.Fatal(err)
	}
	results, said := read(out)
	_ = cmd.Wait() // another status than 0 may only mean that a server is still ending

	o := outcome{count: map[string]int{}}
	wrong := func(format string, args ...any) { o.wrong = append(o.wrong, fmt.Sprintf(format, args...)) }
	differs := map[*exception]bool{}
	for test, how := range results {
		if parent(results, test) {
			continue // its subtests have the result
		}
		o.count[how]++
		known := find(s.different, test)
		switch {
		case how == "FAIL" && known == nil:
			wrong("%s fails\n%s", test, said[test])
		case how == "FAIL":
			differs[known] = true
			t.Logf("%s fails as known: %s", test, known.why)
		case how == "PASS" && known != nil:
			wrong("%s passes: take it out of the list of differences", test)
		}
	}
	for i, e := range s.different {
		if !differs[&s.different[i]] && slices.ContainsFunc(e.tests, func(pattern string) bool { return matches(top(pattern), name) }) {
			wrong("nothing fails any more that is in the list of differences because %s", e.why)
		}
	}
	if results[name] == "" || !verdict.MatchString(said[""]) {
		wrong("it has not come to its end\n%s", said[""])
	}
	return o
}

// installAsEtcd fills the directory in which etcd's tests look for its programs. They
// pass on only etcd's variables, so a script sets keelson's: keelson then takes over what
// etcdutl has restored, and writes a log that the tests can parse.
func installAsEtcd(t *testing.T, bin string) {
	t.Helper()
	keelson := filepath.Join(bin, "keelson")
	if err := os.Mkdir(keelson, 0o755); err != nil {
		t.Fatal(err)
	}
	for link, program := range map[string]string{
		"keelson/etcd": harness.KeelsonBinary(t), "etcdctl": harness.Tool(t, "etcdctl"), "etcdutl": harness.Tool(t, "etcdutl"),
	} {
		if err := os.Symlink(program, filepath.Join(bin, link)); err != nil {
			t.Fatal(err)
		}
	}
	script := "#!/bin/sh\nKEELSON_IMPORT_ETCD=true KEELSON_LOG_FORMAT=json exec '" + keelson + "/etcd' \"$@\"\n"
	if err := os.WriteFile(filepath.Join(bin, "etcd"), []byte(script), 0o755); err != nil { //nolint:gosec // a program
		t.Fatal(err)
	}
}

// build returns the test program of pkg, and the directory of its source.
func build(t *testing.T, to, pkg string) (program, dir string) {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = filepath.Join(root, "test", "tools", "upstream")
		cmd.Env = append(os.Environ(), "GOWORK=off")
		var errs strings.Builder
		cmd.Stderr = &errs
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, errs.String())
		}
		return strings.TrimSpace(string(out))
	}
	program = filepath.Join(to, "tests")
	// The tests expect their own version from the server, and may be of an earlier patch release.
	run("test", "-c", "-tags=e2e", "-ldflags=-X go.etcd.io/etcd/api/v3/version.Version="+strings.TrimPrefix(harness.EtcdVersion, "v"), "-o", program, pkg)
	return program, run("list", "-f", "{{.Dir}}", pkg)
}

// inOwnNetwork returns a command with its own network, where all ports are free, and
// whose servers end with it.
func inOwnNetwork(program string, args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", `ip link set lo up && exec "$0" "$@"`, program}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	return cmd
}

var (
	// result matches a line of go test -v with the result of a test.
	result = regexp.MustCompile(`^\s*--- (PASS|FAIL|SKIP): (\S+) `)
	// verdict matches the last line, with the result of all tests.
	verdict = regexp.MustCompile(`(?m)^(PASS|FAIL)$`)
)

// read returns the result of each test, and its output before that. The output of the
// program itself is under "".
func read(out io.Reader) (results, said map[string]string) {
	results, said = make(map[string]string), make(map[string]string)
	running := ""
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		if name, ok := strings.CutPrefix(line, "=== RUN   "); ok {
			running = strings.TrimSpace(name)
		} else if name, ok := strings.CutPrefix(line, "=== NAME  "); ok {
			running = strings.TrimSpace(name)
		} else if m := result.FindStringSubmatch(line); m != nil {
			results[m[2]] = m[1]
			running = ""
		} else if len(said[running]) < 16<<10 {
			said[running] += line
		}
		if err != nil {
			return results, said
		}
	}
}

// parent reports whether name has subtests.
func parent(results map[string]string, name string) bool {
	for other := range results {
		if strings.HasPrefix(other, name+"/") {
			return true
		}
	}
	return false
}

// find returns the exception for a test; nil if there is none.
func find(list []exception, name string) *exception {
	for i := range list {
		if slices.ContainsFunc(list[i].tests, func(pattern string) bool { return matches(pattern, name) }) {
			return &list[i]
		}
	}
	return nil
}

func matches(pattern, name string) bool {
	return regexp.MustCompile(`^(?:` + pattern + `)$`).MatchString(name)
}

// top returns a name or pattern without its subtests.
func top(pattern string) string {
	name, _, _ := strings.Cut(pattern, "/")
	return name
}
