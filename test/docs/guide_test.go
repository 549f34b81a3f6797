package docs

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// guide is a page of docs/start with its machines, cp1, cp2 and so on.
type guide struct {
	t        *testing.T
	page     *docspage.Page
	machines []*machine
	database string // the address of db.example.com
}

// newGuide follows the sections that all guides share: it installs the package's settings on n
// machines, and sets up their backup to a fake S3.
func newGuide(t *testing.T, name string, n int) *guide {
	addresses := docspage.Addresses(t, n+1)
	g := &guide{t: t, page: docspage.Open(t, name), database: addresses[n]}
	g.page.Leave(t, "test/packages builds and installs the package", "Install", "git clone", "make packages", "dpkg -i")
	table := []string{"https://s3.example.com", startS3(t, addresses[n]), "db.example.com", g.database, "k8s.example.com", addresses[0]}
	for i, address := range addresses[:n] {
		table = append(table, fmt.Sprint("10.0.0.", i+1), address)
	}
	variables := regexp.MustCompile(`(\S+/s3.env) `).FindStringSubmatch(docspage.Read(t, "packaging/systemd/keelson.service"))[1]
	backup, hosts := g.page.File(t, "Set up the backup"), harness.TempDir(t)
	for i, address := range addresses[:n] {
		m := &machine{t: t, name: fmt.Sprint("cp", i+1), address: fmt.Sprint("10.0.0.", i+1)}
		m.Machine = docspage.NewMachine(t, []string{"etcdctl"}, append(table, "127.0.0.1", address)...)
		g.machines = append(g.machines, m)
		installSettings(t, m.Machine)
		m.Mkdir("/var/tmp", "/var/backups/keelson")
		m.Run("echo " + strings.Repeat(fmt.Sprint("c", i), 16) + " > /etc/machine-id")
		testaid.Must(t, os.Symlink(m.Root, hosts+"/"+m.name))
		testaid.Must(t, os.Symlink(m.Root, hosts+"/"+address))
		m.standIn("scp", `to=${!#}; cp "${@:1:$#-1}" "`+hosts+`/${to/:/}"`)
		m.standIn("hostname", "echo "+m.name)
		m.standIn("chown", `ls "${@:2}"`) // the user does not exist here
		m.standIn("systemctl", `echo -n "$*" > systemctl.args`)
		m.Run(backup + backup) // people paste it again to correct a key

		// On a real machine, commands find the service's socket, settings and variables by themselves.
		m.Export("export ETCDCTL_ENDPOINTS=unix:///run/keelson/keelson.sock KEELSON_CONFIG_FILE=/etc/keelson/keelson.yaml")
		m.Export("set -a; . " + variables + "; set +a")
	}
	return g
}

// heartbeat follows the section "Get alerted" on every machine. The result waits for the first call.
func (g *guide) heartbeat() (called func()) {
	var calls atomic.Int64
	l, err := net.Listen("tcp", g.database+":0")
	testaid.Must(g.t, err)
	count := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) })
	service := &httptest.Server{Listener: l, Config: &http.Server{Handler: count}}
	service.Start()
	g.t.Cleanup(service.Close)
	commands := regexp.MustCompile(`https://[^/]+`).ReplaceAllString(g.page.File(g.t, "Get alerted"), service.URL)
	for _, m := range g.machines {
		m.Run(commands)
		m.Export("set -a; . /etc/keelson/s3.env; set +a")
	}
	return func() { harness.Eventually(g.t, "a heartbeat", func() bool { return calls.Load() > 0 }) }
}

// startS3 serves the bucket "backups", and returns its endpoint.
func startS3(t *testing.T, address string) string {
	backend := s3mem.New()
	testaid.Must(t, backend.CreateBucket("backups"))
	l, err := net.Listen("tcp", address+":0")
	testaid.Must(t, err)
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: gofakes3.New(backend).Server()}}
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// standIn replaces a program by a script.
func (m *machine) standIn(program, script string) {
	// A child writes it: a file that this process has open during a fork cannot be executed.
	testaid.Must(m.t, os.WriteFile(m.Path("script"), []byte("#!/usr/bin/env bash\n"+script+"\n"), 0o600))
	m.Run("install script bin/" + program)
}

// service runs commands that end with a call of systemctl, and then does what systemd would.
func (m *machine) service(commands string, flags ...string) {
	m.t.Helper()
	m.Run(commands)
	m.systemctl("systemctl "+m.Run("cat systemctl.args; rm systemctl.args"), "keelson --config-file=/etc/keelson/keelson.yaml "+strings.Join(flags, " "))
}

// kubeadm has kubeadm validate the page's configuration, and uses the endpoints in it.
// test/node runs kubeadm init with them.
func (g *guide) kubeadm() {
	m := g.machines[0]
	release, err := harness.Kube()
	if err != nil {
		g.t.Fatal(err)
	}
	edit := ""
	if release.Minor() < 35 {
		edit = "/httpEndpoints:/d" // as the page says
	}
	// Without a version, kubeadm would ask the internet for the newest.
	m.standIn("kubeadm", fmt.Sprintf(`{ sed '%[2]s' kubeadm.yaml && echo "kubernetesVersion: $(%[1]q version -o short)"; } > checked.yaml &&
		test "$2" = --config=kubeadm.yaml && %[1]q "$@" --help >/dev/null && %[1]q config validate --config=checked.yaml`, harness.Tool(g.t, "kubeadm"), edit))
	m.Run(g.page.File(g.t, "Start Kubernetes"))
	m.Run(`curl --silent --fail $(grep httpEndpoints: kubeadm.yaml | cut -d'"' -f2)/version`)
	m.createNamespace(`$(grep endpoints: kubeadm.yaml | cut -d'"' -f2)`)
}

// createNamespace writes the namespace "default" in kube-apiserver's place.
func (m *machine) createNamespace(endpoint string) {
	m.Setenv("KEY", "/registry/namespaces/default")
	m.repeat("ETCDCTL_ENDPOINTS="+endpoint+` etcdctl put $KEY `+
		`'{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default","creationTimestamp":"2026-01-02T03:04:05Z"}}'`, "etcdserver:")
}

var (
	quantity = regexp.MustCompile(`\b(\d{4}-[\d-]+T[\d:]+Z|[0-9a-f]{12,16}|\d[\d.]*( ([KMGT]?i?B|s|min|seconds?|minutes?|keys?))?)\b`)
	version  = regexp.MustCompile(`(?m)^(\S+ \S+ up \S+) \S+`)
	elected  = regexp.MustCompile(`\b(leader|follower|lessor|instance) up|\S+ expires leases`)
	hostName = regexp.MustCompile(`@\S+`)
	padding  = regexp.MustCompile(` +`)
)

// invariant removes from an output what differs between runs: numbers, IDs, times, this machine's
// name, and the winner of an election.
func invariant(out string) string {
	out = version.ReplaceAllString(padding.ReplaceAllString(out, " "), "$1 N")
	for _, varies := range []*regexp.Regexp{elected, hostName, quantity} {
		out = varies.ReplaceAllString(out, "N")
	}
	return out
}

// shows repeats the next commands of a section on cp1 until they print the output that follows
// them on the page. There, a line with "…" stands for any number of lines.
func (g *guide) shows(section string) {
	g.t.Helper()
	m, commands, shown := g.machines[0], g.page.File(g.t, section), g.page.File(g.t, section)
	want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(invariant(shown)), "…\n", `(.*\n)*`) + "$")
	var last string
	harness.Eventually(g.t, "the output is\n"+shown, func() bool {
		out, _ := m.Try("set +e; exec 2>&1\n" + commands) // as in a terminal
		if invariant(out) != invariant(last) {
			g.t.Logf("%s%s", commands, out)
		}
		last = out
		return want.MatchString(invariant(strings.ReplaceAll(out, m.Root, "")))
	})
}
