package serve_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// The check of the configuration itself does not notice a missing file.
func TestMissingCertificateIsUsage(t *testing.T) {
	t.Parallel()
	code, _, stderr := clitest.Exec(t, t.TempDir(), "--listen-client-urls=https://127.0.0.1:0", "--cert-file=none.crt", "--key-file=none.key")
	if code != clitest.ExitUsage || !strings.Contains(stderr, "none.crt") {
		t.Errorf("exit code %d, %q", code, stderr)
	}
}

func TestSecondStartNamesTheFirst(t *testing.T) {
	dir := testaid.ShortDir(t)
	p := clitest.StartProcess(t, dir, nil, "--listen-client-urls=unix://k.sock", "--name=first")
	p.Says(clitest.Ready)
	code, _, stderr := clitest.Exec(t, dir, "--listen-client-urls=unix://other.sock", "--name=first", "--log-format=json")
	if code != clitest.ExitFailed || !strings.Contains(stderr, fmt.Sprintf("pid %d", p.Process.Pid)) {
		t.Errorf("exit code %d, %q", code, stderr)
	}
	p.Signal(syscall.SIGINT)
	if code := p.Ends(); code != 0 {
		t.Errorf("after SIGINT: exit code %d", code)
	}
	if _, err := os.Stat(filepath.Join(dir, "first.keelson", "keelson.db")); err != nil {
		t.Error(err)
	}
}

// If a checkpoint fails because the disk is full, the process ends, although no write
// fails. After the next start, all acknowledged writes must exist.
func TestFullDiskInACheckpoint(t *testing.T) {
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + filepath.Join(dir, "k.sock")
	args := []string{"--data-dir", filepath.Join(dir, "data"), "--listen-client-urls", endpoint}
	p := clitest.StartProcess(t, dir, nil, args...)
	p.Says(clitest.Ready)
	c := clitest.Connect(t, endpoint)
	value := strings.Repeat("v", 1<<20)
	if _, err := c.Put(t.Context(), "k", value); err != nil {
		t.Fatal(err)
	}
	p.ExpectExit()
	// No file may become larger, as if the disk were full.
	if err := unix.Prlimit(p.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 256 << 10, Max: unix.RLIM_INFINITY}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Defragment(t.Context(), endpoint); err == nil {
		t.Error("defragmented a full disk")
	}
	p.Says("keelson had to stop")
	if code := p.Ends(); code != clitest.ExitFailed {
		t.Errorf("exit code %d", code)
	}
	p = clitest.StartProcess(t, dir, nil, args...)
	p.Says(clitest.Ready)
	resp, err := clitest.Connect(t, endpoint).Get(t.Context(), "k")
	if err != nil || len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != value {
		t.Errorf("after the second start: %v", err)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// All acknowledged puts must survive SIGTERM and kill -9 under load.
func TestNoAcknowledgedPutIsLost(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + filepath.Join(dir, "k.sock")
	args := []string{"--data-dir", filepath.Join(dir, "data"), "--listen-client-urls", endpoint}
	acked := make(map[string]bool)
	for i, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		p := clitest.StartProcess(t, dir, nil, args...)
		p.Says(clitest.Ready)
		checkAcked(t, clitest.Connect(t, endpoint), acked)
		load(t, p, endpoint, fmt.Sprintf("run%d", i), sig, acked)
	}
	p := clitest.StartProcess(t, dir, nil, args...)
	p.Says(clitest.Ready) // it replaces the socket of the killed server
	checkAcked(t, clitest.Connect(t, endpoint), acked)
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// load puts keys from many goroutines, sends sig to the server when enough puts were
// acknowledged, and adds these to acked.
func load(t *testing.T, p *clitest.Process, endpoint, prefix string, sig syscall.Signal, acked map[string]bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var (
		mu     sync.Mutex
		wg     sync.WaitGroup
		enough = make(chan struct{})
		before = len(acked)
	)
	for w := range 16 {
		c := clitest.Connect(t, endpoint)
		wg.Go(func() {
			for n := 0; ; n++ {
				key := fmt.Sprintf("%s/%02d/%06d", prefix, w, n)
				if _, err := c.Put(ctx, key, key); err != nil {
					return
				}
				mu.Lock()
				acked[key] = true
				if len(acked) == before+500 {
					close(enough)
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-enough:
	case <-ctx.Done():
		t.Fatal("too few puts were acknowledged")
	}
	p.Signal(sig)
	code := p.Ends()
	cancel() // otherwise clients would wait for the server to come back
	wg.Wait()
	if want := map[syscall.Signal]int{syscall.SIGTERM: 0, syscall.SIGKILL: -1}[sig]; code != want {
		t.Errorf("after %v: exit code %d, want %d", sig, code, want)
	}
}

func checkAcked(t *testing.T, c *clientv3.Client, acked map[string]bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	resp, err := c.Get(ctx, "run", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	there := make(map[string]bool)
	for _, kv := range resp.Kvs {
		there[string(kv.Key)] = string(kv.Value) == string(kv.Key)
	}
	for key := range acked {
		if !there[key] {
			t.Errorf("%s was acknowledged and is not there", key)
		}
	}
}

func TestSecondSignalEndsAtOnce(t *testing.T) {
	dir := testaid.ShortDir(t)
	p := clitest.StartProcess(t, dir, nil, "--listen-client-urls=unix://k.sock", "--drain-timeout=1h", "--enable-pprof")
	p.Says(clitest.Ready)
	// A request whose body does not arrive delays the shutdown. The answer to Expect
	// shows that the server handles the request.
	conn, err := net.Dial("unix", filepath.Join(dir, "k.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "POST /debug/pprof/symbol HTTP/1.1\r\nHost: k\r\nContent-Length: 8\r\nExpect: 100-continue\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(conn).ReadString('\n'); err != nil || !strings.Contains(line, "100 Continue") {
		t.Fatalf("%q, %v", line, err)
	}
	p.Signal(syscall.SIGTERM)
	p.Says("a second signal stops at once")
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != -1 {
		t.Errorf("exit code %d, want the end by a signal", code)
	}
}

func TestTellsSystemd(t *testing.T) {
	dir := testaid.ShortDir(t)
	path := filepath.Join(dir, "notify")
	next := startSystemd(t, path)
	p := clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + path}, "--listen-client-urls=unix://k.sock")
	if got := next(); !strings.HasPrefix(got, "READY=1\nSTATUS=serving unix://") {
		t.Errorf("got %q", got)
	}
	if _, err := clitest.Connect(t, "unix://"+filepath.Join(dir, "k.sock")).Put(t.Context(), "k", "v"); err != nil {
		t.Errorf("ready, and yet: %v", err)
	}
	p.Signal(syscall.SIGTERM)
	if got := next(); got != "STOPPING=1" {
		t.Errorf("got %q", got)
	}
	p.Says("a second signal stops at once")
	p.Says("connections and data are closed")
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// By default, keelson listens on the socket in the data directory and on port 2379. Only
// the socket is certainly free here.
func TestEnvironmentAndFile(t *testing.T) {
	dir := testaid.ShortDir(t)
	file := filepath.Join(dir, "keelson.yaml")
	if err := os.WriteFile(file, []byte("name: filed\nlog-format: json\nlisten-client-urls: [\"unix://"+dir+"/f.sock\"]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := clitest.StartProcess(t, dir, []string{"KEELSON_CONFIG_FILE=" + file, "KEELSON_DATA_DIR=" + filepath.Join(dir, "from-env"), "ETCD_NAME=x"})
	p.Says("ETCD_NAME is ignored, because --config-file is set")
	p.Says(`"msg":"` + clitest.Ready + `"`)
	members, err := clitest.Connect(t, "unix://"+dir+"/f.sock").MemberList(t.Context())
	if err != nil || members.Members[0].Name != "filed" {
		t.Errorf("%v, %v", members, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "from-env", "keelson.db")); err != nil {
		t.Error(err)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// A systemd unit for etcd, in which only the name of the program has changed.
func TestEtcdsVariables(t *testing.T) {
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + filepath.Join(dir, "k.sock")
	unit := []string{
		"ETCD_NAME=infra0", "ETCD_DATA_DIR=" + filepath.Join(dir, "data"), "ETCD_LISTEN_CLIENT_URLS=" + endpoint,
		"ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.5:2379", "ETCD_MAX_TXN_OPS=2", "ETCD_LOG_LEVEL=info", "ETCD_METRICS=extensive",
		"ETCDCTL_ENDPOINTS=" + endpoint, "ETCD_UNSUPPORTED_ARCH=arm", "ETCD_SERVICE_HOST=10.0.0.1",
	}
	p := clitest.StartProcess(t, dir, append(unit, "ETCD_MAX_WALS=7", "ETCD_LOGGER=zap", "ETCD_MEMORY_MLOCK=true"))
	p.Says("ETCD_ADVERTISE_CLIENT_URLS,ETCD_DATA_DIR,")
	p.Says(`"settings":"max-wals,memory-mlock"`)
	p.Says(clitest.Ready)
	c := clitest.Connect(t, endpoint)
	members, err := c.MemberList(t.Context())
	if err != nil || members.Members[0].Name != "infra0" || members.Members[0].ClientURLs[0] != "http://10.0.0.5:2379" {
		t.Errorf("%v, %v", members, err)
	}
	if _, err := c.Txn(t.Context()).Then(clientv3.OpGet("a"), clientv3.OpGet("b"), clientv3.OpGet("c")).Commit(); err == nil {
		t.Error("three operations in a transaction of two")
	}
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	cmd := clitest.Command(dir)
	cmd.Env = append(cmd.Env, append(unit, "ETCD_DISCOVERY=http://10.0.0.5:2380")...)
	out, err := cmd.CombinedOutput()
	if want := "ETCD_DISCOVERY is not supported: "; cmd.ProcessState.ExitCode() != clitest.ExitUsage || !strings.Contains(string(out), want) {
		t.Errorf("%v, %s; want it to say %q", err, out, want)
	}
}
