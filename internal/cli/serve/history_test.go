package serve_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestHistoryWithoutFlag follows both pieces of advice of a start without --history-retention.
func TestHistoryWithoutFlag(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "off.yaml"), []byte("history-retention: 0\n"), 0o600))
	// run overwrites a key and compacts, and reports whether the first value can still be read.
	run := func(warning string, env []string, args ...string) bool {
		t.Helper()
		server := clitest.StartProcess(t, dir, env, append(args, "--data-dir=data", "--listen-client-urls="+endpoint)...)
		server.Says(warning)
		s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
		s.Set("/k", "precious")
		last, err := s.Put(t.Context(), "/k", "later")
		testaid.Must(t, err)
		_, err = s.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
		testaid.Must(t, err)
		_, stdout, _ := clitest.Exec(t, dir, "get", "/k", "--revision=2", "--from="+endpoint)
		server.Signal(syscall.SIGTERM)
		server.Ends()
		return strings.Contains(stdout, "precious")
	}
	if !run(clitest.Ready, nil, "--history-retention=1h") || !run("--history-retention=0 to delete it", nil) ||
		!run("no effect without --history-retention", nil, "--history-events") || !run(clitest.Ready, nil, "--history-retention=1h") {
		t.Error("a start without the flag loses history")
	}
	const deleted = "the existing history was deleted"
	for _, off := range []func() bool{
		func() bool { return run(deleted, nil, "--history-retention=0") },
		func() bool { return run(deleted, []string{"KEELSON_HISTORY_RETENTION=0"}) },
		func() bool { return run(deleted, nil, "--config-file=off.yaml") },
	} {
		found := off()
		if files, err := os.ReadDir(filepath.Join(dir, "data", "history")); found || err != nil || len(files) > 0 {
			t.Errorf("a history that is turned off has %v, %v", files, err)
		}
		run(clitest.Ready, nil, "--history-retention=1h")
	}
}

// TestHistoryStartsLater: output that covers "everything" says when the history does not, and
// the backup that it points to has the rest.
func TestHistoryStartsLater(t *testing.T) {
	t.Parallel()
	s, backups := clitest.NewStore(t), t.TempDir()
	remove := func(name string) {
		_, err := s.Delete(t.Context(), "/registry/configmaps/shop/"+name)
		testaid.Must(t, err)
	}
	s.Object("/registry/configmaps/shop/early", "v1", "ConfigMap", "", "")
	remove("early")
	s.Object("/registry/configmaps/shop/late", "v1", "ConfigMap", "", "") // 4
	s.Save(backups, 4, 6)
	_, err := s.Compact(t.Context(), 4, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	remove("late")
	for _, tt := range []struct {
		args, want string
		later      bool
	}{
		{"undelete cm", "name: late", true},
		{"diff", "name: late", true},
		{"diff cm/early", "", true},
		{"undelete cm/late", "name: late", false},
		{"diff --revision=4", "name: late", false},
		{"diff --revision=2", "the oldest that is left is 4", false},
		{"diff --at=24h", "the oldest one stored is 4", false},
		{"undelete cm --revision=2", "the oldest that is left is 4", false},
		{"undelete cm --at=24h", "the oldest one stored is 4", false},
		{"undelete cm --from=" + backups, "name: early", false},
		{"diff --revision=2 --from=" + backups, "name: early", false},
	} {
		_, stdout, stderr := clitest.Exec(t, t.TempDir(), append(strings.Fields(tt.args), "-n", "shop", "--from="+s.Endpoint)...)
		if !strings.Contains(stdout+stderr, tt.want) || strings.Contains(stderr, "starts at revision 4") != tt.later {
			t.Errorf("keelson %s:\n%s%s", tt.args, stdout, stderr)
		}
	}
}
