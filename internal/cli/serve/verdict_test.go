package serve_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestFailedBackupIsTold also checks that the probes pass meanwhile.
func TestFailedBackupIsTold(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	told := listenAsSystemd(t, dir+"/notify")
	testaid.Must(t, os.WriteFile(dir+"/backup", nil, 0o600))
	p := clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + dir + "/notify"},
		"--listen-client-urls=unix://k.sock", "--continuous-backup=backup", "--continuous-backup-interval=20ms")
	shows := func(verdict string) {
		testaid.Eventually(t, "systemd has "+verdict, func() bool {
			text := told()
			if strings.HasPrefix(text, "READY=1") {
				time.Sleep(100 * time.Millisecond) // limits the size of the log
				p.Signal(syscall.SIGHUP)
			}
			return strings.HasPrefix(text, "STATUS="+verdict)
		})
	}
	shows("1 problem found: default has not been able to open the continuous backup")
	p.Says("a problem has begun")
	if code := healthOf(t, dir+"/k.sock"); code != http.StatusOK {
		t.Errorf("/health answers %d", code)
	}
	testaid.Must(t, os.Remove(dir+"/backup"))
	shows("Healthy, with 1 warning")
	p.Says("a problem has ended")
}

// TestHeartbeatService: one that hangs holds up neither a write nor the stop, and one that refuses is reported without its URL.
func TestHeartbeatService(t *testing.T) {
	t.Parallel()
	calls := make(chan chan int)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := make(chan int, 1)
		select {
		case calls <- answer:
		case <-r.Context().Done():
		}
		select {
		case code := <-answer:
			w.WriteHeader(code)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(service.Close)
	s := clitest.NewServer(t, "--heartbeat-url="+service.URL+"/t0ken")
	s.AwaitLog("use KEELSON_HEARTBEAT_URL")
	clitest.Settles(t, clitest.ExitOK, s.Status+" --acknowledge") // which also starts a check
	for range 2 {
		answer := <-calls
		testaid.Must(t, clitest.ErrOf(clitest.Connect(t, s.Endpoint).Put(t.Context(), "k", "v")))
		answer <- http.StatusNotFound
	}
	clitest.Settles(t, clitest.ExitOK, s.Status+" -o=json", "cannot call its --heartbeat-url", "404", "~t0ken")
	s.Signal(syscall.SIGHUP)
	<-calls <- http.StatusOK
	clitest.Settles(t, clitest.ExitOK, s.Status, "!cannot call its --heartbeat-url")
	s.Signal(syscall.SIGHUP)
	<-calls
	s.Signal(syscall.SIGTERM)
	if code := s.Ends(); code != 0 || s.Logged("t0ken") {
		t.Errorf("the exit code is %d, or the log has the URL", code)
	}
}
