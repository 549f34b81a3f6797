package serve_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// startSystemd is listenAsSystemd without the verdicts, which can come at any time.
func startSystemd(t *testing.T, path string) (told func() string) {
	next := listenAsSystemd(t, path)
	return func() string {
		for {
			if text := next(); !strings.Contains(text, "(serving ") {
				return text
			}
		}
	}
}

// listenAsSystemd listens on systemd's socket. told returns the next message.
func listenAsSystemd(t *testing.T, path string) (told func() string) {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return func() string {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		buf := make([]byte, 4096)
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
}

// healthOf returns the status of /health on a unix socket.
func healthOf(t *testing.T, socket string) int {
	t.Helper()
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
	resp, err := client.Get("http://localhost/health")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// TestReadyInCluster: a node is ready once there is a leader. Until then it says what it
// waits for, both at the first start and after all nodes were stopped.
func TestReadyInCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	const nodes = 2
	var told [nodes]func() string
	for i := range nodes {
		told[i] = startSystemd(t, filepath.Join(dir, fmt.Sprint("notify", i)))
	}
	socket := func(i int) string { return filepath.Join(dir, fmt.Sprint("c", i)) }
	run := func(i int) *clitest.Process {
		return clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + filepath.Join(dir, fmt.Sprint("notify", i))},
			"--name="+fmt.Sprint("n", i), "--data-dir="+fmt.Sprint("d", i), "--listen-client-urls=unix://"+socket(i),
			fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1", dir), "--heartbeat-interval=20", "--election-timeout=300")
	}
	awaitReady := func(i int) {
		for text := told[i](); !strings.HasPrefix(text, "READY=1\nSTATUS=serving unix://"); text = told[i]() {
			if !strings.HasPrefix(text, "STATUS=waiting for ") || !strings.Contains(text, "EXTEND_TIMEOUT_USEC=") {
				t.Errorf("node %d: %q", i, text)
			}
		}
		// On a busy machine, the node may lose its leader again.
		for deadline := time.Now().Add(time.Minute); healthOf(t, socket(i)) != http.StatusOK; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("node %d is ready, and /health says something else for a minute", i)
			}
		}
	}
	for range 2 {
		first := run(0)
		if got := told[0](); !strings.HasPrefix(got, "STATUS=waiting for a leader, ") {
			t.Errorf("without the other: %q", got)
		}
		if got := healthOf(t, socket(0)); got != http.StatusServiceUnavailable {
			t.Errorf("without the other /health says %d", got)
		}
		first.Says("not ready yet: waiting for a leader, ")
		second := run(1)
		first.Says(clitest.Ready)
		second.Says(clitest.Ready)
		awaitReady(0)
		awaitReady(1)
		for i, p := range []*clitest.Process{second, first} {
			p.Signal(syscall.SIGTERM)
			if got := told[nodes-1-i](); got != "STOPPING=1" {
				t.Errorf("got %q", got)
			}
			p.Ends()
		}
	}
}

// TestJoiningAsksForPatience: a node that joins a cluster which is not running waits, and
// asks systemd for more time.
func TestJoiningAsksForPatience(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	told := startSystemd(t, filepath.Join(dir, "notify"))
	p := clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + filepath.Join(dir, "notify")},
		"--name=n1", "--data-dir=d1", "--listen-client-urls=unix://c1", "--initial-cluster-state=existing",
		fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1", dir))
	p.Says("cannot join the cluster yet")
	if got := told(); !strings.HasPrefix(got, "STATUS=starting") || !strings.Contains(got, "EXTEND_TIMEOUT_USEC=") {
		t.Errorf("systemd is told %q", got)
	}
	p.Signal(syscall.SIGTERM)
	p.Says("stopped by a signal before it was ready")
	p.Ends()
}
