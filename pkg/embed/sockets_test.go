package embed

import (
	"net/http"
	"os"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

func TestSocketIsCreatedAgain(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t) + "/run"
	s, hook := start(t, Config{ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, SocketMode: 0o640})
	connected := clientOf(t, s)
	etcdtest.PutSome(t, connected, "a")
	testaid.Must(t, os.RemoveAll(dir))
	testaid.AwaitLog(t, hook, "has been created again", 1)
	etcdtest.PutSome(t, clientOf(t, s), "b")
	etcdtest.PutSome(t, connected, "c")
	if info, err := os.Stat(dir + "/k.sock"); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("the new socket: %v, %v", info, err)
	}
	testaid.Must(t, s.Close())
	if _, err := os.Stat(dir + "/k.sock"); err == nil {
		t.Error("the new socket is left behind")
	}
}

// The verdict decides about the heartbeat.
func TestLostSocketIsAProblem(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	path, metrics := dir+"/k.sock", "unix://"+dir+"/m.sock"
	s, _ := start(t, Config{ListenClientURLs: []string{"unix://" + path}, ListenMetricsURLs: []string{metrics}})
	expect := func(ready int, verdict string) {
		t.Helper()
		s.checkSockets(t.Context())
		report := s.reporter.Judge(testaid.Context(t))
		isLost := slices.ContainsFunc(report.Problems, health.CodeSocket.Names)
		if status, _ := fetch(t, metrics, "/readyz"); status != ready || report.Verdict != verdict || isLost != (verdict != health.OK) {
			t.Errorf("/readyz is %d, and the report has %s, %v; want %d and %s", status, report.Verdict, report.Problems, ready, verdict)
		}
	}
	testaid.Must(t, os.WriteFile(path+".new", nil, 0o600))
	testaid.Must(t, os.Rename(path+".new", path))
	expect(http.StatusServiceUnavailable, health.Unhealthy)
	for _, check := range []string{"/readyz", "/health"} {
		if _, body := fetch(t, metrics, check); !testaid.Shows(t, body, path, "restart keelson", "!starting or stopping") {
			t.Errorf("%s: %s", check, body)
		}
	}
	testaid.Must(t, os.Remove(path))
	expect(http.StatusOK, health.OK)
	etcdtest.PutSome(t, clientOf(t, s), "a")
}

func TestSocketLeftAlone(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	cfg := Config{ListenClientURLs: []string{"unix://" + dir + "/k.sock"}}
	s, hook := start(t, cfg)
	testaid.Must(t, os.Chmod(dir+"/k.sock", 0o660))
	s.checkSockets(t.Context())
	if testaid.HasLine(hook, "created again") {
		t.Error("a socket with a new mode was replaced")
	}

	other, _ := start(t, Config{ListenClientURLs: []string{"unix://" + dir + "/other.sock"}})
	testaid.Must(t, os.Link(dir+"/other.sock", dir+"/link"))
	testaid.Must(t, os.Rename(dir+"/link", dir+"/k.sock"))
	s.checkSockets(t.Context())
	testaid.Must(t, s.Close())
	etcdtest.PutSome(t, clientOf(t, s), "a")
	if revision, _ := other.backend.newest().store.Revision(); revision == 1 {
		t.Error("the other server has lost its socket")
	}
}
