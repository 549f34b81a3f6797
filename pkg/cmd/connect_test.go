package cmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/listen/certtest"
)

// prints runs a command, and checks its exit code and that its output has all texts.
func prints(t *testing.T, code int, line string, texts ...string) (output string) {
	t.Helper()
	got, stdout, stderr := outcome(t, t.TempDir(), strings.Fields(line)...)
	output = stdout + stderr
	if got != code {
		t.Errorf("keelson %s: exit code %d, want %d:\n%s", line, got, code, output)
	}
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Errorf("keelson %s does not print %q:\n%s", line, text, output)
		}
	}
	return output
}

// shows waits until the overview has text, or with has=false, until it does not.
func (v *visitor) shows(text string, has bool) {
	v.t.Helper()
	for deadline := time.Now().Add(time.Minute); strings.Contains(v.get("/"), text) != has; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			v.t.Fatalf("the page has %q: %t, want %t:\n%s", text, !has, has, v.get("/"))
		}
	}
}

// pair is a cluster of two nodes, so that either one alone has no majority. Node 0 also
// accepts certificates, whose names are users.
type pair struct {
	t     *testing.T
	dir   string
	nodes [2]*process
}

func startPair(t *testing.T) *pair {
	p := &pair{t: t, dir: shortDir(t)}
	ca := certtest.New(t)
	ca.Write(t, filepath.Join(p.dir, "ca.crt"))
	for _, name := range []string{"localhost", "root", "app"} {
		ca.Issue(t, p.dir, name)
	}
	p.start(0)
	p.start(1)
	for _, node := range p.nodes {
		node.says(ready)
	}
	return p
}

func (p *pair) endpoint(i int) string { return fmt.Sprintf("unix://%s/c%d", p.dir, i) }

// as returns the flags that reach node 0 with a user's certificate.
func (p *pair) as(user string) string {
	return fmt.Sprintf(" --from=unixs://%[1]s/localhost --cacert=%[1]s/ca.crt --cert=%[1]s/%[2]s.crt --key=%[1]s/%[2]s.key", p.dir, user)
}

func (p *pair) start(i int) {
	urls := p.endpoint(i)
	args := []string{
		fmt.Sprint("--name=n", i), fmt.Sprint("--data-dir=d", i), "--advertise-client-urls=" + urls, "--heartbeat-interval=20", "--election-timeout=500",
		fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1", p.dir), "--bcrypt-cost=4",
	}
	if i == 0 {
		urls += ",unixs://" + p.dir + "/localhost"
		args = append(args, "--cert-file=localhost.crt", "--key-file=localhost.key", "--trusted-ca-file=ca.crt", "--client-cert-auth")
	}
	p.nodes[i] = startProcess(p.t, p.dir, nil, append(args, "--listen-client-urls="+urls)...)
}

func (p *pair) stop(i int) {
	p.nodes[i].signal(syscall.SIGTERM)
	p.nodes[i].ends()
}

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

const staleText = "may be stale"

func TestWithoutMajority(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	s := &kubeStore{t: t, Client: connect(t, p.endpoint(0))}
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.remove("/registry/configmaps/shop/a")
	s.put("/k", "value")
	running := visit(t, p.endpoint(0))
	running.shows("2 of 2 answer", true)
	p.stop(1)
	from, file, target := " --from="+p.endpoint(0), filepath.Join(p.dir, "survivor.db"), filepath.Join(p.dir, "imported")
	other := newKubeStore(t)
	other.put("/k", "current")
	each(
		func() { prints(t, exitOK, "get /k"+from, "value", staleText) },
		func() { prints(t, exitOK, "log cm -n shop"+from, "deleted", staleText) },
		func() { prints(t, exitFailed, "diff /k"+from, "+value", staleText) },
		func() { prints(t, exitOK, "top"+from, "configmaps", staleText) },
		func() { prints(t, exitOK, "undelete cm/a -n shop"+from, "kind: ConfigMap", staleText) },
		func() { prints(t, exitUnchecked, "check --objects"+from, "0 objects", staleText) },
		func() { prints(t, exitOK, "snapshot save "+file+" --endpoints="+p.endpoint(0), "saved", staleText) },
		func() {
			prints(t, exitFailed, "import --dial-timeout=2s --to="+target+from, "waiting for", "no leader", "nothing was changed", "keelson snapshot save")
		},
		func() {
			prints(t, exitFailed, "export --no-snapshot --dial-timeout=2s --to="+target+".db"+from, "no leader", "nothing was changed")
		},
		func() {
			if out := prints(t, exitOK, "get /k"+from+","+p.endpoint(1)+","+other.endpoint, "current"); strings.Contains(out, staleText) {
				t.Errorf("the endpoint with a leader is not preferred:\n%s", out)
			}
		},
	)
	prints(t, exitOK, "import --from="+file+" --to="+target, "revision 4") // as advised
	running.shows(staleText, true)

	p.stop(0)
	prints(t, exitOK, "import --dry-run --from="+filepath.Join(p.dir, "d0"), "revision 4", staleText)
	p.start(0)
	prints(t, exitOK, "get /k --dial-timeout=1m"+from, "value", staleText)
	restarted := visit(t, p.endpoint(0))
	for _, text := range []string{staleText, "1 of 2 answer: n0", "n1", "configmap/a"} {
		restarted.shows(text, true)
	}
	p.start(1)
	restarted.shows(staleText, false)
}

// addUsers enables authentication. The user app may read two prefixes, and write to a third.
func addUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	done := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	for _, name := range []string{"root", "app"} {
		done(c.UserAdd(t.Context(), name, "secret"))
		done(c.RoleAdd(t.Context(), name))
		done(c.UserGrantRole(t.Context(), name, name))
	}
	for prefix, kind := range map[string]clientv3.PermissionType{
		"/app/": clientv3.PermissionType(clientv3.PermReadWrite), "/app/k": clientv3.PermissionType(clientv3.PermRead),
		"/shared/": clientv3.PermissionType(clientv3.PermRead), "/other/": clientv3.PermissionType(clientv3.PermWrite),
	} {
		done(c.RoleGrantPermission(t.Context(), "app", prefix, clientv3.GetPrefixRangeEnd(prefix), kind))
	}
	done(c.AuthEnable(t.Context()))
}

func TestUserWithPrefix(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	s := &kubeStore{t: t, Client: connect(t, p.endpoint(0))}
	s.put("/app/k", "mine")
	s.put("/shared/k", "ours")
	s.put("/other/k", "theirs")
	s.put("/app/persistentvolumeclaims/shop/c", `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"c","namespace":"shop"}}`)
	s.remove("/app/persistentvolumeclaims/shop/c")
	s.put("/app/configmaps/shop/c", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c","namespace":"shop"}}`)
	backup := filepath.Join(t.TempDir(), "backup.db")
	mustRun(t, "snapshot", "save", backup, "--endpoints="+p.endpoint(0))
	addUsers(t, s.Client)
	const leftOut = "this user may read only /app/*, /shared/*: other keys are left out"
	password := " --user=app:secret --from=" + p.endpoint(0)
	if out := prints(t, exitOK, "get /app/k"+password); out != "mine" {
		t.Errorf("get prints %q", out)
	}
	prints(t, exitOK, "get /app/k --at=0s"+password, "mine")
	prints(t, exitOK, "log /app/k /shared/k"+p.as("app"), "/app/k", "/shared/k")
	prints(t, exitFailed, "diff /app/k"+password, "+mine")
	prints(t, exitOK, "undelete pvc/c -n shop --etcd-prefix=/app"+password, "kind: PersistentVolumeClaim")
	prints(t, exitOK, "check --objects --etcd-prefix=/app"+password, "all is well")
	prints(t, exitOK, "get cm -n shop"+password, "using --etcd-prefix=/app, the only prefix with Kubernetes objects that this user may read", "configmap/c")
	prints(t, exitOK, "top"+password, "/shared/", leftOut)
	prints(t, exitOK, "ls /"+password, "/app/k", "/shared/k", leftOut)
	prints(t, exitFailed, "get /app/k /other/k"+password, "/other/k: etcdserver: permission denied: this user may read only")
	prints(t, exitOK, "diff / --to="+backup+password, leftOut)
	prints(t, exitOK, "diff / --user=app:secret --from="+backup+" --to="+p.endpoint(0), leftOut)
	if out := prints(t, exitOK, "log / --from="+backup+password, leftOut); testaid.Says(t, out, "was left out") {
		t.Errorf("the server's own backup is not used:\n%s", out)
	}

	page := visit(t, p.endpoint(0), "--user=app:secret")
	for _, text := range []string{leftOut, "3 keys", "2 of 2 answer"} {
		page.shows(text, true)
	}
	if text := page.get("/object?key=/app/persistentvolumeclaims/shop/c"); !strings.Contains(text, " --user=app --apply") {
		t.Errorf("the command needs the user, without the password:\n%s", text)
	}
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{p.endpoint(0)}, Username: "root", Password: "secret"})
	must(t, err)
	_, err = root.Put(t.Context(), "/shared/later", "v")
	must(t, err)
	must(t, root.Close())
	page.shows("/shared/later", true)

	p.stop(1)
	file := filepath.Join(p.dir, "survivor.db")
	each(
		func() {
			prints(t, exitFailed, "get /app/k"+password, "no leader", "stop the node and use --from=DATA-DIR")
		},
		func() {
			prints(t, exitFailed, "snapshot save "+file+" --user=root:secret --endpoints="+p.endpoint(0), "no leader", "--data-dir")
		},
		func() { prints(t, exitOK, "log /other/k"+p.as("root"), "/other/k", staleText) },
		func() { prints(t, exitOK, "get /app/k"+p.as("app"), "mine", staleText) },
	)
	p.stop(0)
	prints(t, exitOK, "get /app/k --from="+filepath.Join(p.dir, "d0"), "mine")
	prints(t, exitOK, "snapshot save "+file+" --data-dir="+filepath.Join(p.dir, "d0"), "saved")
}

// TestSilentPlaces: each command says what it waits for if the other side accepts the
// connection and never answers.
func TestSilentPlaces(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, silent.Close()) }()
	dir, at := t.TempDir(), silent.Addr().String()
	data, _ := newData(t)
	mustRun(t, "snapshot", "save", filepath.Join(dir, "backup.db"), "--data-dir="+data)
	env := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_REGION=r", "AWS_ENDPOINT_URL_S3=http://" + at}
	const database, s3 = "the database is slow or does not answer", "the S3 endpoint is slow or does not answer"
	running := make(map[*process]string)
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
		running[startProcess(t, dir, env, strings.Fields(strings.ReplaceAll(line, "ADDRESS", at))...)] = want
	}
	for p, want := range running {
		if line := p.says("keelson: waiting for "); !strings.Contains(line, want) {
			t.Errorf("%v: %s", p.Args[1:], line)
		}
	}
}

// TestServerPausedMidway: a command also explains a server that stops answering after the
// connection was made.
func TestServerPausedMidway(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	server := startProcess(t, dir, nil, "--datastore=memory", "--listen-client-urls="+endpoint)
	server.says(ready)
	s := &kubeStore{t: t, Client: connect(t, endpoint)}
	s.put("/a", strings.Repeat("a", 1<<20)) // more than a pipe holds
	s.put("/b", "b")
	s.put("/c", "c")
	out, in, err := os.Pipe()
	must(t, err)
	errs, errsIn, err := os.Pipe()
	must(t, err)
	get := command(dir, "get", "/a", "/b", "/c", "-o", "yaml", "--from="+endpoint)
	get.Stdout, get.Stderr = in, errsIn
	must(t, get.Start())
	must(t, errors.Join(in.Close(), errsIn.Close()))
	_, err = out.Read(make([]byte, 1))
	must(t, err)
	server.signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err = syscall.Wait4(server.Process.Pid, &status, syscall.WUNTRACED, nil)
	must(t, err)
	each(func() { _, _ = io.Copy(io.Discard, out) }, func() {
		defer func() { _ = server.Process.Signal(syscall.SIGCONT) }()
		_ = errs.SetReadDeadline(time.Now().Add(time.Minute))
		if line, err := bufio.NewReader(errs).ReadString('\n'); !strings.Contains(line, "waiting for an answer from "+endpoint) {
			t.Errorf("it prints %q, %v", line, err)
		}
	})
	must(t, errors.Join(get.Wait(), out.Close(), errs.Close()))
}
