package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// TestEtcdFlagsAreKnown: keelson has, or accepts, each flag in the help of etcd. For an
// unknown flag, its error lists all such flags.
func TestEtcdFlagsAreKnown(t *testing.T) {
	t.Parallel()
	help, err := exec.Command(harness.Tool(t, "etcd"), "--help").Output()
	testaid.Must(t, err)
	args := []string{"--there-is-no-such-flag"}
	for _, found := range regexp.MustCompile(`(?m)^  (--[a-z0-9-]+)`).FindAllStringSubmatch(string(help), -1) {
		args = append(args, found[1])
	}
	if len(args) < 100 {
		t.Fatalf("etcd's help lists %d flags", len(args)-1)
	}
	out, err := exec.Command(harness.KeelsonBinary(t), args...).CombinedOutput()
	if err == nil || strings.Count(string(out), "\n") != 1 || !strings.Contains(string(out), args[0]) {
		t.Errorf("keelson with them: %v, %s", err, out)
	}
}

// TestEtcdOnKeelsonsDirectory: an etcd that is started in keelson's data directory must
// end, not serve an empty store.
func TestEtcdOnKeelsonsDirectory(t *testing.T) {
	t.Parallel()
	s := harness.StartServer(t, harness.Keelson, "--datastore", "sqlite")
	_ = s.Stop() // the test is about etcd
	etcd := harness.StartProcess(t, s.Dir, "etcd", harness.Tool(t, "etcd"), "--data-dir", filepath.Join(s.Dir, "data"),
		"--listen-client-urls", s.Endpoint, "--advertise-client-urls", s.Endpoint, "--listen-peer-urls", "unix://"+s.Dir+"/peer.sock")
	select {
	case <-etcd.Done():
	case <-time.After(time.Minute):
		t.Fatal("etcd serves keelson's data directory")
	}
	log, err := os.ReadFile(etcd.LogFile)
	testaid.Must(t, err)
	if !strings.Contains(string(log), "invalid database") {
		t.Errorf("etcd ended with: %s", log)
	}
	s.Restart()
}
