package docs

import (
	"errors"
	"os/exec"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// joinWithToken starts a cluster, replaces a disk, and then replaces a machine.
func (ms *machines) joinWithToken(recovery *docspage.Page) {
	t, page, a, b, c, d := ms.t, ms.page, ms.all["a"], ms.all["b"], ms.all["c"], ms.all["d"]
	a.Run(page.Take(t, clusterToken, "keelson token"))
	start, starts := page.Take(t, clusterToken, "keelson --listen-peer-urls"), map[*machine]string{}
	for _, m := range []*machine{a, b, c, d} {
		if m != a {
			link(t, a.Path("token"), m.Path("token"))
		}
		socket := "unix://" + m.Path("client.sock") // the machines would share the default port
		m.Setenv("KEELSON_LISTEN_CLIENT_URLS", socket)
		m.Setenv("ETCDCTL_ENDPOINTS", socket)
		m.Setenv("KEELSON_NAME", m.name)
		m.Setenv("KEELSON_DATA_DIR", "data")
		if starts[m] = strings.Replace(start, a.address, m.address, 1); m != d {
			m.server = m.Launch(starts[m])
		}
	}
	for _, m := range []*machine{a, b, c} {
		m.Ready(m.server)
	}
	a.members("a", "b", "c")
	c.Run("etcdctl put first 1")
	status := page.Take(t, clusterToken, "keelson status")
	harness.Eventually(t, "the status has the node c", func() bool {
		out, _ := b.Try(status) // its verdict depends on this machine's load and disk
		return strings.Contains(out, "\nc ")
	})

	b.server.Kill()
	b.Run("rm -r data")
	b.Serve(starts[b])
	b.has("first")

	c.server.Kill()
	a.Run(strings.Replace(recovery.Take(t, clusterDamaged, "keelson member remove"), "<name>", "c", 1))
	d.Serve(starts[d])
	d.members("a", "b", "d")
	d.has("first")
}

// restarts restarts the nodes one by one, and then all at once.
func (ms *machines) restarts(start string) {
	t, a := ms.t, ms.all["a"]
	restart := docspage.Command(t, "docs/maintenance.md", "", "systemctl restart")
	for _, name := range []string{"a", "b", "c"} {
		ms.all[name].systemctl(restart, start)
		ms.all[name].Run("curl --silent --fail --cacert ca.crt --cert client.crt --key client.key https://" + ms.all[name].address + ":2379/readyz")
		a.Run("etcdctl put " + name + " restarted")
	}
	together := docspage.Command(t, "docs/maintenance.md", "", "systemctl start --no-block")
	for _, name := range []string{"a", "b", "c"} {
		testaid.Must(t, ms.all[name].server.Stop())
	}
	for _, name := range []string{"a", "b", "c"} {
		ms.all[name].systemctl(together, start)
	}
	for _, m := range ms.all {
		if m.server != nil {
			m.Ready(m.server)
		}
	}
	a.has("a", "b", "c", "first")
}

// systemctl does what systemd would do with a service.
func (m *machine) systemctl(command, service string) {
	switch command {
	case "systemctl restart keelson":
		testaid.Must(m.t, m.server.Stop())
		m.serve(service)
	case "systemctl stop keelson":
		testaid.Must(m.t, m.server.Stop())
	case "systemctl start keelson":
		m.serve(service)
	case "systemctl start --no-block keelson":
		m.launch(service)
	default:
		m.t.Fatalf("what is %q?", command)
	}
}

// replaces loses c for good and replaces it by d. c, which was removed, must be refused.
func (ms *machines) replaces(start, add, promote string) {
	t, a, c, d := ms.t, ms.all["a"], ms.all["c"], ms.all["d"]
	c.server.Kill()
	a.Run("etcdctl put second 2")
	id := a.members("a", "b", "c")["c"].id
	a.repeat("etcdctl member remove "+id, "unhealthy cluster")
	a.repeat("etcdctl member add d --learner --peer-urls=https://10.0.0.4:2380", "unhealthy cluster")
	d.serve(d.joins(add, start))
	a.promote(promote, a.members("a", "b", "d?")["d"].id)
	a.members("a", "b", "d")

	c.launch(start)
	select {
	case <-c.server.Done():
	case <-time.After(patience):
		t.Fatalf("a node that was removed goes on:\n%s", c.server.LogTail(10))
	}
	var exit *exec.ExitError
	if err := c.server.Stop(); !errors.As(err, &exit) || exit.ExitCode() != 3 {
		t.Errorf("a node that was removed ends with %v\n%s", err, c.server.LogTail(10))
	}
}

// loses loses a majority, and goes on with a.
func (ms *machines) loses(page *docspage.Page, start string) {
	t, a := ms.t, ms.all["a"]
	for _, name := range []string{"b", "d", "a"} {
		ms.all[name].server.Kill()
	}
	check := page.Steps(t, clusterMajority)()
	if out := a.Run(check.Text); !check.Shows(out) {
		t.Errorf("keelson check does not say what the page shows: %s", out)
	}
	force := page.Take(t, clusterMajority, "keelson --name=a")
	ms.serve(strings.Replace(force, "…", others(start, "--name", "--data-dir"), 1), "a")
	a.members("a")
	a.has("a", "b", "c", "first", "second")
	testaid.Must(t, a.server.Stop())
	ms.serve(start+" --force-new-cluster", "a")
	a.Says(a.server, "--force-new-cluster is ignored")
	a.Run("test -e /var/lib/keelson/raft/force-new-cluster.used")
	testaid.Must(t, a.server.Stop())
	ms.serve(start, "a")
	a.Run("test ! -e /var/lib/keelson/raft/force-new-cluster.used")
	a.Run("etcdctl put third 3")
}

// grows turns the server that ran alone on a into a cluster.
func (ms *machines) grows(start, add, promote string) {
	t, page, a, b := ms.t, ms.page, ms.all["a"], ms.all["b"]
	alone := "keelson " + others(start, "--name", "--initial-cluster", "--peer-cert-file", "--peer-key-file", "--peer-trusted-ca-file")
	a.serve(alone)
	a.Run("etcdctl put before 1")
	testaid.Must(t, a.server.Stop())
	a.serve(strings.Replace(page.Take(t, clusterGrow, "keelson --name=a"), "…", others(start, "--name", "--data-dir", "--initial-cluster"), 1))
	a.Run(page.Take(t, clusterGrow, "etcdctl member add"))
	b.serve(b.joins(add, start))
	id := a.members("a", "b?")["b"].id
	if out := a.Run("etcdctl member list"); !strings.Contains(out, id+", started, b, ") {
		t.Errorf("the members are %s", out)
	}
	a.promote(promote, id)
	a.members("a", "b")
	a.has("before")
	testaid.Must(t, a.server.Stop())
	a.serve("keelson --listen-peer-urls=https://10.0.0.1:2380 " + others(start, "--initial-cluster")) // as the page says about the next start
	a.has("before")
}

// encrypts changes the peer URLs from http to https, as the page's text describes.
func (ms *machines) encrypts(start string) {
	a, plain := ms.all["a"], "keelson "+strings.ReplaceAll(
		others(start, "--peer-cert-file", "--peer-key-file", "--peer-trusted-ca-file"), "=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380",
		"=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380")
	ms.serve(plain, "a", "b", "c")
	a.Run("etcdctl put before 1")
	for _, m := range ms.all {
		testaid.Must(ms.t, m.server.Stop())
	}
	ms.serve(start, "a", "b", "c")
	for name, x := range a.members("a", "b", "c") {
		a.Run("etcdctl member update " + x.id + " --peer-urls=https://" + ms.all[name].address + ":2380")
	}
	if list := a.Run("etcdctl member list"); strings.Contains(list, "http:") {
		ms.t.Errorf("the members are %s", list)
	}
	a.has("before")
	ms.all["b"].systemctl("systemctl restart keelson", start)
	ms.all["b"].has("before")
}
