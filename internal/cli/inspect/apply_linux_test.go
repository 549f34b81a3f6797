package inspect_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestApplyChecksCluster(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/kube-system", "v1", "Namespace", `"uid":"prod",`, "")
	putDeleted(s, "secrets/default/key", "v1", "Secret", "", "")
	for _, tt := range []struct {
		uid, flag, typed, says string // without typed, there is no terminal
		writes                 bool
	}{
		{uid: "prod", says: "!warning", writes: true},
		{uid: "test", says: "add --yes"},
		{uid: "test", flag: " --yes", says: "ANOTHER CLUSTER", writes: true},
		{uid: "", says: "cannot check", writes: true},
		{uid: "prod", typed: "n\n", writes: true},
		{uid: "test", typed: "\n"},
		{uid: "test", typed: "y\n", writes: true},
		{uid: "test", typed: "n\n", flag: " --yes", writes: true},
	} {
		var wrote atomic.Bool
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPost:
				wrote.Store(true)
			case strings.HasSuffix(r.URL.Path, "/key"):
				w.WriteHeader(http.StatusNotFound)
			case strings.HasSuffix(r.URL.Path, "/kube-system") && tt.uid == "":
				w.WriteHeader(http.StatusForbidden)
			}
			fmt.Fprintf(w, `{"metadata":{"uid":%q},"resources":[{"name":"secrets","kind":"Secret","namespaced":true}]}`, tt.uid)
		}))
		t.Cleanup(api.Close)
		line := "undelete secret/key --apply --from=" + s.Endpoint + " --kubeconfig=" + kubeconfigFor(t, api) + tt.flag
		switch {
		case tt.typed == "" && !tt.writes:
			prints(t, clitest.ExitFailed, line, "ANOTHER CLUSTER", tt.says)
		case tt.typed == "":
			prints(t, clitest.ExitOK, line, tt.says, "1 object: 1 created")
		default:
			cmd, tty := clitest.Command(t.TempDir(), strings.Fields(line)...), terminalWith(t, tt.typed)
			cmd.Stdin, cmd.Stderr = tty, tty
			if err := cmd.Run(); (err == nil) != tt.writes {
				t.Errorf("%+v: %v", tt, err)
			}
		}
		if wrote.Load() != tt.writes {
			t.Errorf("%+v: wrote is %v", tt, wrote.Load())
		}
	}
}

// TestUndoAsks: undo writes only to its own cluster, with consent, and if the plan still holds then.
func TestUndoAsks(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/kube-system", "v1", "Namespace", `"uid":"prod",`, "")
	s.Object("/registry/configmaps/default/argo", "v1", "ConfigMap", `"uid":"argo",`, "")
	for _, tt := range []struct {
		uid, typed     string
		adopts, writes bool
	}{
		{uid: "prod", typed: "y\n", writes: true},
		{uid: "prod", typed: "\n"},
		{uid: "test", typed: "y\n"},
		{uid: "prod", typed: "y\n", adopts: true},
	} {
		var wrote atomic.Bool
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			uid := "argo"
			switch {
			case r.Method == http.MethodDelete && !r.URL.Query().Has("dryRun"):
				wrote.Store(true)
			case wrote.Load():
				w.WriteHeader(http.StatusNotFound)
			case r.Method == http.MethodDelete && tt.adopts:
				s.Object("/registry/persistentvolumeclaims/default/data", "v1", "PersistentVolumeClaim", ownedByArgo, "")
			case strings.HasSuffix(r.URL.Path, "/kube-system"):
				uid = tt.uid
			}
			fmt.Fprintf(w, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"uid":%q,"resourceVersion":"3"},
				"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`, uid)
		}))
		t.Cleanup(api.Close)
		cmd, tty := clitest.Command(t.TempDir(), "undo", "--revision=2", "--from="+s.Endpoint, "--kubeconfig="+kubeconfigFor(t, api)), terminalWith(t, tt.typed)
		cmd.Stdin, cmd.Stderr = tty, tty
		if err := cmd.Run(); (err == nil) != tt.writes || wrote.Load() != tt.writes {
			t.Errorf("%+v: wrote is %v: %v", tt, wrote.Load(), err)
		}
	}
}

// TestInterruptedQuestion: purge has its own signal handler while it asks.
func TestInterruptedQuestion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/password", "old")
	s.Set("/password", "new")
	window, tty := openTerminal(t)
	cmd := clitest.Command(t.TempDir(), "purge", "/password", "--from="+s.Endpoint)
	cmd.Stdin, cmd.Stderr = tty, tty
	testaid.Must(t, cmd.Start())
	defer time.AfterFunc(time.Minute, func() { _, _ = cmd.Process.Kill(), tty.Close() }).Stop()
	testaid.Must(t, clitest.ErrOf(bufio.NewReader(window).ReadString(']')))
	testaid.Must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != clitest.ExitFailed {
		t.Errorf("purge ends with %v", err)
	}
	prints(t, clitest.ExitOK, "get /password --revision=2 --from="+s.Endpoint, "old")
}

// terminalWith returns a terminal on which the user has typed a text.
func terminalWith(t *testing.T, text string) *os.File {
	window, tty := openTerminal(t)
	testaid.Must(t, clitest.ErrOf(window.WriteString(text)))
	return tty
}

func openTerminal(t *testing.T) (window, tty *os.File) {
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	testaid.Must(t, err)
	testaid.Must(t, unix.IoctlSetPointerInt(int(window.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPTN)
	testaid.Must(t, err)
	tty, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	testaid.Must(t, err)
	t.Cleanup(func() { _, _ = tty.Close(), window.Close() })
	return window, tty
}
