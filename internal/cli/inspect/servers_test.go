package inspect_test

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// each runs the functions at the same time, since they mostly wait.
func each(fns ...func()) {
	done := make(chan struct{})
	for _, fn := range fns {
		go func() {
			defer func() { done <- struct{}{} }()
			fn()
		}()
	}
	for range fns {
		<-done
	}
}

func TestWithoutMajority(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint("n0"))}
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/a")
	s.Set("/k", "value")
	running := clitest.Visit(t, p.Endpoint("n0"))
	running.Shows("2 of 2 answer", true)
	p.Stop("n1")
	from, file, target := " --from="+p.Endpoint("n0"), filepath.Join(p.Dir, "survivor.db"), filepath.Join(p.Dir, "imported")
	other := clitest.NewStore(t)
	other.Set("/k", "current")
	each(
		func() { clitest.Prints(t, clitest.ExitOK, "get /k"+from, "value", clitest.StaleText) },
		func() { clitest.Prints(t, clitest.ExitOK, "log cm -n shop"+from, "deleted", clitest.StaleText) },
		func() { clitest.Prints(t, clitest.ExitFailed, "diff /k"+from, "+value", clitest.StaleText) },
		func() { clitest.Prints(t, clitest.ExitOK, "top"+from, "configmaps", clitest.StaleText) },
		func() {
			clitest.Prints(t, clitest.ExitOK, "undelete cm/a -n shop"+from, "kind: ConfigMap", clitest.StaleText)
		},
		func() {
			clitest.Prints(t, clitest.ExitUnchecked, "check --objects"+from, "0 objects", clitest.StaleText)
		},
		func() {
			clitest.Prints(t, clitest.ExitOK, "snapshot save "+file+" --endpoints="+p.Endpoint("n0"), "saved", clitest.StaleText)
		},
		func() {
			clitest.Prints(t, clitest.ExitFailed, "import --dial-timeout=2s --to="+target+from, "waiting for", "no leader", "nothing was changed", "keelson snapshot save")
		},
		func() {
			clitest.Prints(t, clitest.ExitFailed, "export --no-snapshot --dial-timeout=2s --to="+target+".db"+from, "no leader", "nothing was changed")
		},
		func() {
			if out := clitest.Prints(t, clitest.ExitOK, "get /k"+from+","+p.Endpoint("n1")+","+other.Endpoint, "current"); testaid.Says(t, out, clitest.StaleText) {
				t.Errorf("the endpoint with a leader is not preferred:\n%s", out)
			}
		},
	)
	clitest.Prints(t, clitest.ExitOK, "import --from="+file+" --to="+target, "revision 4") // as advised
	running.Shows(clitest.StaleText, true)

	p.Stop("n0")
	clitest.Prints(t, clitest.ExitOK, "import --dry-run --from="+filepath.Join(p.Dir, "n0"), "revision 4", clitest.StaleText)
	p.Start("n0")
	clitest.Prints(t, clitest.ExitOK, "get /k --dial-timeout=1m"+from, "value", clitest.StaleText)
	restarted := clitest.Visit(t, p.Endpoint("n0"))
	for _, text := range []string{clitest.StaleText, "1 of 2 answer: n0", "n1", "configmap/a"} {
		restarted.Shows(text, true)
	}
	p.Start("n1")
	restarted.Shows(clitest.StaleText, false)
}

func TestUserWithPrefix(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint("n0"))}
	s.Set("/app/k", "mine")
	s.Set("/shared/k", "ours")
	s.Set("/other/k", "theirs")
	s.Set("/app/persistentvolumeclaims/shop/c", `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"c","namespace":"shop"}}`)
	s.Remove("/app/persistentvolumeclaims/shop/c")
	s.Set("/app/configmaps/shop/c", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c","namespace":"shop"}}`)
	backup := filepath.Join(t.TempDir(), "backup.db")
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+p.Endpoint("n0"))
	clitest.AddUsers(t, s.Client)
	const leftOut = "this user may read only /app/*, /shared/*: other keys are left out"
	password := " --user=app:secret --from=" + p.Endpoint("n0")
	if out := clitest.Prints(t, clitest.ExitOK, "get /app/k"+password); out != "mine" {
		t.Errorf("get prints %q", out)
	}
	clitest.Prints(t, clitest.ExitOK, "get /app/k --at=0s"+password, "mine")
	clitest.Prints(t, clitest.ExitOK, "log /app/k /shared/k"+p.As("app"), "/app/k", "/shared/k")
	clitest.Prints(t, clitest.ExitFailed, "diff /app/k"+password, "+mine")
	clitest.Prints(t, clitest.ExitOK, "undelete pvc/c -n shop --etcd-prefix=/app"+password, "kind: PersistentVolumeClaim")
	clitest.Prints(t, clitest.ExitOK, "check --objects --etcd-prefix=/app"+password, "all is well")
	clitest.Prints(t, clitest.ExitOK, "get cm -n shop"+password, "using --etcd-prefix=/app, the only prefix with Kubernetes objects that this user may read", "configmap/c")
	clitest.Prints(t, clitest.ExitOK, "top"+password, "/shared/", leftOut)
	clitest.Prints(t, clitest.ExitOK, "ls /"+password, "/app/k", "/shared/k", leftOut)
	clitest.Prints(t, clitest.ExitFailed, "get /app/k /other/k"+password, "/other/k: etcdserver: permission denied: this user may read only")
	clitest.Prints(t, clitest.ExitOK, "diff / --to="+backup+password, leftOut)
	clitest.Prints(t, clitest.ExitOK, "diff / --user=app:secret --from="+backup+" --to="+p.Endpoint("n0"), leftOut)
	if out := clitest.Prints(t, clitest.ExitOK, "log / --from="+backup+password, leftOut); testaid.Says(t, out, "was left out") {
		t.Errorf("the server's own backup is not used:\n%s", out)
	}

	page := clitest.Visit(t, p.Endpoint("n0"), "--user=app:secret")
	for _, text := range []string{leftOut, "3 keys", "2 of 2 answer"} {
		page.Shows(text, true)
	}
	if text := page.Get("/object?key=/app/persistentvolumeclaims/shop/c"); !strings.Contains(text, " --user=app --apply") {
		t.Errorf("the command needs the user, without the password:\n%s", text)
	}
	root := clitest.LogIn(t, p.Endpoint("n0"), "root")
	_, err := root.Put(t.Context(), "/shared/later", "v")
	testaid.Must(t, err)
	page.Shows("/shared/later", true)

	p.Stop("n1")
	file := filepath.Join(p.Dir, "survivor.db")
	each(
		func() {
			clitest.Prints(t, clitest.ExitFailed, "get /app/k"+password, "no leader", "stop the node and use --from=DATA-DIR")
		},
		func() {
			clitest.Prints(t, clitest.ExitFailed, "snapshot save "+file+" --user=root:secret --endpoints="+p.Endpoint("n0"), "no leader", "--data-dir")
		},
		func() { clitest.Prints(t, clitest.ExitOK, "log /other/k"+p.As("root"), "/other/k", clitest.StaleText) },
		func() { clitest.Prints(t, clitest.ExitOK, "get /app/k"+p.As("app"), "mine", clitest.StaleText) },
	)
	p.Stop("n0")
	clitest.Prints(t, clitest.ExitOK, "get /app/k --from="+filepath.Join(p.Dir, "n0"), "mine")
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+file+" --data-dir="+filepath.Join(p.Dir, "n0"), "saved")
}

// TestSilentPlaces: each command says what it waits for if the other side accepts the
// connection and never answers.
func TestSilentPlaces(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer func() { testaid.Must(t, silent.Close()) }()
	dir, at := t.TempDir(), silent.Addr().String()
	data, _ := clitest.NewData(t)
	clitest.MustRun(t, "snapshot", "save", filepath.Join(dir, "backup.db"), "--data-dir="+data)
	env := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_REGION=r", "AWS_ENDPOINT_URL_S3=http://" + at}
	const database, s3 = "the database is slow or does not answer", "the S3 endpoint is slow or does not answer"
	running := make(map[*clitest.Process]string)
	for line, want := range map[string]string{
		"ls --dial-timeout=1h --from=http://ADDRESS":                    "the server is down, paused or unreachable",
		"top --from=postgres://u@ADDRESS/d":                             database,
		"check --datastore=postgres://u@ADDRESS/d":                      database,
		"import --from=backup.db --to=mysql://u@ADDRESS/d":              database,
		"export --from=kine:postgres://u@ADDRESS/d --to=a.db":           database,
		"snapshot save b.db --datastore=mysql://u@ADDRESS/d":            database,
		"snapshot restore backup.db --datastore=postgres://u@ADDRESS/d": database,
		"verify backup.db s3://bucket/a.db":                             s3,
		"log --from=s3://bucket/backups":                                s3,
	} {
		running[clitest.StartProcess(t, dir, env, strings.Fields(strings.ReplaceAll(line, "ADDRESS", at))...)] = want
	}
	for p, want := range running {
		if line := p.Says("keelson: waiting for "); !strings.Contains(line, want) {
			t.Errorf("%v: %s", p.Args[1:], line)
		}
	}
}

// TestServerPausedMidway: a command also explains a server that stops answering after the
// connection was made.
func TestServerPausedMidway(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--datastore=memory", "--listen-client-urls="+endpoint)
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	s.Set("/a", strings.Repeat("a", 1<<20)) // more than a pipe holds
	s.Set("/b", "b")
	s.Set("/c", "c")
	out, in, err := os.Pipe()
	testaid.Must(t, err)
	errs, errsIn, err := os.Pipe()
	testaid.Must(t, err)
	get := clitest.Command(dir, "get", "/a", "/b", "/c", "-o", "yaml", "--from="+endpoint)
	get.Stdout, get.Stderr = in, errsIn
	testaid.Must(t, get.Start())
	testaid.Must(t, errors.Join(in.Close(), errsIn.Close()))
	_, err = out.Read(make([]byte, 1))
	testaid.Must(t, err)
	server.Signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err = syscall.Wait4(server.Process.Pid, &status, syscall.WUNTRACED, nil)
	testaid.Must(t, err)
	each(func() { _, _ = io.Copy(io.Discard, out) }, func() {
		defer func() { _ = server.Process.Signal(syscall.SIGCONT) }()
		_ = errs.SetReadDeadline(time.Now().Add(time.Minute))
		if line, err := bufio.NewReader(errs).ReadString('\n'); !strings.Contains(line, "waiting for an answer from "+endpoint) {
			t.Errorf("it prints %q, %v", line, err)
		}
	})
	testaid.Must(t, errors.Join(get.Wait(), out.Close(), errs.Close()))
}

// TestHistoryRetention: what a compaction has removed is found with times, in the server and in
// its data directory, and other clients do not see it.
func TestHistoryRetention(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"v"}`)
	s.Set("/config/app", "old")
	s.Set("/config/app", "new")
	s.Remove("/registry/configmaps/shop/a")
	last, err := s.Put(t.Context(), "/config/other", "x")
	testaid.Must(t, err)
	_, err = s.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	times := regexp.MustCompile(`20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ`)
	check := func(from string) {
		for args, want := range map[string]string{
			"undelete cm/a -n shop":        "kind: ConfigMap",
			"log /config/app":              "3          TIME",
			"log cm/a -n shop":             "5          TIME",
			"get /config/app --revision=3": "old",
		} {
			code, stdout, stderr := clitest.Exec(t, t.TempDir(), append(strings.Fields(args), "--from="+from)...)
			if code != clitest.ExitOK || !strings.Contains(times.ReplaceAllString(stdout, "TIME"), want) {
				t.Errorf("keelson %s --from=%s: exit code %d\n%s%s", args, from, code, stdout, stderr)
			}
		}
	}
	check(endpoint)
	server.Signal(syscall.SIGTERM)
	if code := server.Ends(); code != 0 {
		t.Fatalf("the server ends with %d", code)
	}
	check(data)
}

// TestStatusOfStartingServer: a server that comes up during the probe is not an older one.
func TestStatusOfStartingServer(t *testing.T) {
	t.Parallel()
	s, socket := clitest.NewStore(t), testaid.ShortDir(t)+"/late.sock"
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", socket)
	testaid.Must(t, err)
	var relays sync.WaitGroup
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	relays.Go(func() {
		for first := true; ; first = false {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			if !first {
				if server, err := (&net.Dialer{}).DialContext(t.Context(), "unix", strings.TrimPrefix(s.Endpoint, "unix://")); err == nil {
					relays.Go(func() { relay(server, client) })
					relays.Go(func() { relay(client, server) })
					continue
				}
			}
			_ = client.Close()
		}
	})
	p := probe.Prober{Config: remote.Config{Endpoints: []string{"unix://" + socket}}, Timeout: 5 * time.Minute}
	r, err := p.Report(t.Context())
	testaid.Must(t, errors.Join(err, listener.Close()))
	relays.Wait()
	if !r.Node(r.Via).Complete {
		t.Errorf("it counts as an older server: %+v", r.Problems)
	}
}

// TestTenantReadsItsHistory: to a tenant, the revisions before its creation are compacted,
// although the store has them. That is no compaction during the read.
func TestTenantReadsItsHistory(t *testing.T) {
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint("n0"))}
	s.Set("/shop/earlier", "v")
	s.Remove("/shop/earlier")
	clitest.AddUsers(t, s.Client)
	prints(t, clitest.ExitOK, "tenant create shop --user=root:secret --endpoints="+p.Endpoint("n0"))
	root := clitest.LogIn(t, p.Endpoint("n0"), "root")
	_, err := root.UserGrantRole(t.Context(), "app", "shop")
	testaid.Must(t, err)
	_, err = root.Put(t.Context(), "/shop/k", "v")
	testaid.Must(t, err)

	from := " --user=app:secret --from=" + p.Endpoint("n0")
	if out := prints(t, clitest.ExitOK, "log /shop/k /shop/earlier"+from, "/shop/k", "created"); testaid.Says(t, out, "deleted") {
		t.Errorf("the tenant sees changes from before its creation:\n%s", out)
	}
	prints(t, clitest.ExitOK, "top"+from, "may read only /app/*, /shared/*, /shop/*: other keys are left out")
}
