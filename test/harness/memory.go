package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// StartWithin is StartServer for a backend that may use only this many MiB of memory. It
// runs in a control group, so the kernel kills it if it uses more. If no group can be
// created, keelson gets the limit as a flag, and the test must check it.
func StartWithin(t testing.TB, backend Backend, mib int, args ...string) *Server {
	t.Helper()
	if inCluster(backend) {
		t.Skip("the limit is for one server, and KEELSON_TEST_DATASTORE=cluster starts three")
	}
	group, err := newMemoryGroup(t, mib)
	switch {
	case err == nil:
	case backend == Etcd:
		t.Skipf("etcd cannot be told how much memory it may take, and there is no control group: %v", err)
	default:
		t.Logf("no control group: %v; keelson is told its limit", err)
		return StartServer(t, backend, append(args, "--memory-bytes", strconv.Itoa(mib<<20))...)
	}
	script := filepath.Join(t.TempDir(), "within")
	text := fmt.Sprintf("#!/bin/sh\necho $$ >%s/cgroup.procs && exec %s \"$@\"\n", group, program(t, backend))
	if err := os.WriteFile(script, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	s := StartProgram(t, backend, script, args...)
	if info, err := os.Stat(program(t, backend)); err == nil {
		s.Uncharged = int(info.Size() >> 20)
	}
	return s
}

// newMemoryGroup makes a control group in version 1 or 2.
func newMemoryGroup(t testing.TB, mib int) (dir string, err error) {
	name := fmt.Sprintf("keelson-test-%d", os.Getpid())
	for _, version := range []struct{ root, file string }{
		{"/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{"/sys/fs/cgroup", "memory.max"},
	} {
		dir = filepath.Join(version.root, name)
		if err = os.Mkdir(dir, 0o755); err != nil {
			continue
		}
		t.Cleanup(func() { _ = os.Remove(dir) })
		// Open, do not create: without the controller the file does not exist.
		var file *os.File
		if file, err = os.OpenFile(filepath.Join(dir, version.file), os.O_WRONLY, 0); err != nil {
			continue
		}
		_, err = file.WriteString(strconv.Itoa(mib << 20))
		_ = file.Close()
		if err == nil {
			return dir, nil
		}
	}
	return "", err
}
