package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// site is an installation that keeps a history: one server, three nodes, or two servers on a database.
type site struct {
	t       *testing.T
	dir     string
	servers []*siteServer

	database interface { // nil unless they share one
		Start() error
		Kill() error
	}
	databaseDir string
}

type siteServer struct {
	*harness.Process
	name, program, endpoint, data string
	settings                      []string // that a restore needs too
	flags                         []string
	client                        *clientv3.Client
	site                          *site // set by start
}

const threeNodes = "three nodes"

func newSite(t *testing.T, kind string) *site {
	s := &site{t: t, dir: harness.TempDir(t)}
	members := clustertest.NewMembers(s.dir, "n0", "n1", "n2")
	members.UseTLS()
	count, common := 1, []string(nil)
	switch kind {
	case threeNodes:
		peers := members[0].PeerURL + "," + members[1].PeerURL + "," + members[2].PeerURL
		count, common = 3, []string{"--token-file", newToken(t), "--cluster-size=3", "--join", peers}
	case "PostgreSQL":
		db := harness.StartPostgres(t)
		count, common, s.database, s.databaseDir = 2, []string{"--datastore", db.URL("keelson")}, db, db.Dir
	case "MariaDB":
		db := harness.StartMySQL(t)
		count, common, s.database, s.databaseDir = 2, []string{"--datastore", db.URL("keelson")}, db, db.Dir
	}
	for _, m := range members[:count] {
		x := &siteServer{name: m.Name, data: m.DataDir, endpoint: m.ClientURL, program: harness.KeelsonBinary(t)}
		x.flags = []string{"--history-retention=24h"}
		x.settings = append([]string{"--name", x.name, "--data-dir", x.data}, common...)
		if kind == threeNodes {
			x.settings = append(x.settings, "--listen-peer-urls", m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)
		}
		s.servers = append(s.servers, x)
		t.Cleanup(func() {
			if t.Failed() && x.Process != nil {
				t.Logf("end of the log of %s:\n%s", x.name, x.LogTail(25))
			}
		})
	}
	return s
}

func (s *site) start(servers ...*siteServer) {
	s.t.Helper()
	for _, x := range servers {
		x.site = s
	}
	clustertest.Start(servers...)
}

func (x *siteServer) Start() {
	args := slices.Concat(x.settings, x.flags, []string{"--bcrypt-cost=4", "--listen-client-urls", x.endpoint})
	x.Process = harness.StartProcess(x.site.t, x.site.dir, x.name, x.program, args...)
}

func (x *siteServer) AwaitReady() {
	faults.Retry(x.site.t, x.name+" listens", func(ctx context.Context) error {
		conn, err := harness.DialUnix(ctx, strings.TrimPrefix(x.endpoint, "unix://"))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	x.client = faults.NewClient(x.site.t, x.endpoint)
	x.site.revision(x)
}

func (s *site) stop(servers ...*siteServer) {
	s.t.Helper()
	for _, x := range servers {
		testaid.Must(s.t, x.Stop())
	}
}

// replace gives a server an empty disk.
func (s *site) replace(x *siteServer) {
	s.t.Helper()
	x.Kill()
	testaid.Must(s.t, os.RemoveAll(x.data))
	s.start(x)
}

func (s *site) revision(x *siteServer) (revision int64) {
	s.t.Helper()
	faults.Retry(s.t, x.name+" serves", func(ctx context.Context) error {
		resp, err := x.client.Get(ctx, "none")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision
}

func (s *site) run(program string, args ...string) string {
	s.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = s.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

func (s *site) keelson(args ...string) string {
	s.t.Helper()
	return s.run(harness.KeelsonBinary(s.t), args...)
}

// purge accepts that the values remain in backups, and on nodes that are down.
func (s *site) purge(args ...string) {
	s.t.Helper()
	out, err := exec.Command(harness.KeelsonBinary(s.t), append([]string{"purge"}, args...)...).CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	passing := strings.Count(text, "expire with the backups") + strings.Count(text, "erases them when it returns")
	if err != nil && (passing == 0 || passing < strings.Count(text, "may still have purged values")) {
		s.t.Fatalf("purge %v: %v\n%s", args, err, out)
	}
}

// awaitStatus waits until the status that x reports has a text, or lacks it.
func (s *site) awaitStatus(x *siteServer, text string, has bool) {
	s.t.Helper()
	faults.Retry(s.t, fmt.Sprintf("%q in the status is %t", text, has), func(context.Context) error {
		out, _ := exec.Command(harness.KeelsonBinary(s.t), "status", "--endpoints", x.endpoint).CombinedOutput() // it may find other problems
		if words := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(words, "Undelete:") || strings.Contains(words, text) != has {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

// restore returns the copy of the replaced data.
func (s *site) restore(source ...string) (kept string) {
	s.t.Helper()
	s.stop(s.servers...)
	out := s.keelson(slices.Concat([]string{"restore", "--yes"}, source, s.servers[0].settings)...)
	s.t.Log(out)
	for _, x := range s.servers[1:] {
		if s.database == nil {
			s.keelson(append([]string{"restore", "--rejoin", "--yes"}, x.settings...)...)
		}
	}
	s.start(s.servers...)
	_, rest, _ := strings.Cut(out, "Copy:")
	return strings.Fields(rest)[0]
}

// loseWrites loses the writes of a function. A shared database goes back under its running servers, as in a
// failover. A single server loses the end of its database but not of its history, and is repaired.
func (s *site) loseWrites(write func()) {
	s.t.Helper()
	x := s.servers[0]
	if s.database == nil {
		s.stop(x)
		s.run("sh", "-ec", "mkdir saved; cp -a n0/keelson.db* saved")
		s.start(x)
		write()
		s.stop(x)
		s.run("sh", "-ec", "rm n0/keelson.db*; mv saved/* n0; rmdir saved")
		s.keelson("repair", "--data-dir", x.data, "--bump-revision=1000")
		s.run("sh", "-ec", "rm -r n0/before-repair-*") // a purge would ask for that
		s.start(x)
		return
	}
	offline := func(script string, above int64) {
		testaid.Must(s.t, s.database.Kill())
		s.run("sh", "-ec", `cd "$0"; `+script, s.databaseDir)
		testaid.Must(s.t, s.database.Start())
		for _, x := range s.servers {
			harness.Eventually(s.t, x.name+" has the database", func() bool { return s.revision(x) > above })
		}
	}
	offline("cp -a data saved", 0)
	write()
	offline("rm -r data; mv saved data", s.revision(x))
}
