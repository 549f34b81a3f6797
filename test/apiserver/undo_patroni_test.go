package apiserver

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestUndoPatroni fails over a real Patroni during an incident. The old primary returns without
// the new rows, so it must not get the lock back.
func TestUndoPatroni(t *testing.T) {
	tier.Scheduled(t, "patroni")
	i := startForUndo(t).newIncident(t, "shop", "")
	host := pgtest.ForTest(t) // for its user, directory and programs
	testaid.Must(t, host.Stop())
	first, second := i.newMember(host, "pg-0"), i.newMember(host, "pg-1")
	stopFirst := first.start()
	first.await("create table orders as select 1 as id", "SELECT 1")
	second.start()
	second.await("select count(*) from orders", "1")
	i.await("keelson log cm/pg-leader -n shop | grep -c Patroni | grep ..") // it has been running for a while

	undo := i.undo()
	i.run(`k set image deploy/web web=bad; k delete secret/password`)
	stopFirst()
	second.await("insert into orders select generate_series(2, 51)", "INSERT 0 50")
	second.await("alter role replicator nologin", "ALTER ROLE") // keeps the old primary behind
	first.start()
	first.await("select pg_is_in_recovery(), count(*) from orders", "t|1")

	out := i.run(undo)
	for range 3 { // Patroni acts on the lock in its next rounds
		i.await("! is cm/pg-leader metadata.resourceVersion " + i.run("field cm/pg-leader metadata.resourceVersion"))
	}
	if primary := second.query("select pg_is_in_recovery(), count(*) from orders"); primary != "f|51" {
		t.Fatalf("the new primary answers %q after:\n%s", primary, out)
	}
	i.run("is cm/pg-leader metadata.annotations.leader pg-1; is deploy/web .image web:1.28; k get secret/password")
	second.await("alter role replicator login", "ALTER ROLE")
	first.await("select pg_is_in_recovery(), count(*) from orders", "t|51")
}

// member is a Patroni with its PostgreSQL.
type member struct {
	t            *testing.T
	host         *pgtest.Server
	config, port string
}

const patroniConfig = `
scope: pg
name: %[1]s
kubernetes: {namespace: shop, context: x, labels: {application: patroni}}
restapi: {listen: "%[2]s", connect_address: "%[2]s"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {loop_wait: 1, retry_timeout: 20, ttl: 60}
  initdb: [no-sync, no-locale, auth: trust]
postgresql:
  listen: "%[3]s"
  connect_address: "%[3]s"
  bin_dir: %[4]s
  data_dir: %[5]s/%[1]s
  pgpass: %[5]s/%[1]s.pgpass
  basebackup: {checkpoint: fast}
  parameters: {unix_socket_directories: %[5]s, fsync: "off"}
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: test}}
`

func (i incident) newMember(host *pgtest.Server, name string) member {
	i.run("k run " + name + " --image=patroni --labels=application=patroni,cluster-name=pg")
	m, address := member{t: i.t, host: host, config: filepath.Join(host.Dir(), name+".yaml")}, harness.FreeAddress(i.t)
	_, m.port, _ = net.SplitHostPort(address)
	config := fmt.Sprintf(patroniConfig, name, harness.FreeAddress(i.t), address, host.Program(""), host.Dir())
	testaid.Must(i.t, os.WriteFile(m.config, []byte(config), 0o644))
	testaid.Must(i.t, os.WriteFile(m.config+".kubeconfig", []byte(i.run("kubectl config view --flatten")), 0o644))
	return m
}

func (m member) start() (stop func()) {
	var log strings.Builder
	cmd := m.host.Command("patroni", m.config)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"KUBECONFIG=" + m.config + ".kubeconfig", "PATH=/usr/bin:/bin"}, &log, &log
	testaid.Must(m.t, cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have failed
		if err := cmd.Wait(); err != nil || m.t.Failed() {
			m.t.Logf("end of the log of Patroni: %v\n%s", err, log.String()[max(log.Len()-3000, 0):])
		}
	})
	m.t.Cleanup(stop)
	return stop
}

// query returns the answer, or the error.
func (m member) query(sql string) string {
	out, _ := exec.Command(m.host.Program("psql"), "-XAt", "-h", "127.0.0.1", "-p", m.port, "-U", "postgres", "-c", sql).CombinedOutput()
	return strings.TrimSpace(string(out))
}

func (m member) await(sql, want string) {
	m.t.Helper()
	harness.Eventually(m.t, sql+" returns "+want, func() bool { return m.query(sql) == want })
}
