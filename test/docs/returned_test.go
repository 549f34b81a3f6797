package docs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

const compactAll = "etcdctl put tick 1 && etcdctl compact --physical $(etcdctl put tick 2 -w json | jq .header.revision)"

// rowOverhead is what the quota counts for each row, besides its content.
const rowOverhead = 96

// failover is a database that can take back the deletions of a compaction.
type failover struct {
	url, prefix, key string // prefix is that of the tables, and key the name of the column
	query            func(string) ([]string, error)
}

func postgresFailover(t *testing.T) failover {
	db := harness.StartPostgres(t)
	return failover{db.URL("keelson"), "keelson.", "key", db.Query}
}

func mysqlFailover(t *testing.T) failover {
	db := harness.StartMySQL(t)
	return failover{db.URL("keelson"), "keelson.keelson_", "`key`", db.Query}
}

func (f failover) exec(t *testing.T, statement string) {
	t.Helper()
	_, err := f.query(strings.NewReplacer("{", f.prefix, "}", "", "KEY", f.key).Replace(statement))
	testaid.Must(t, err)
}

// damage deletes keys and a lease, and puts their compacted rows back. Both "again" and the lease's ID are then in use again.
func (f failover) damage(t *testing.T, m *docspage.Machine) {
	const lease = `curl --silent --fail --unix-socket /run/a.sock localhost/v3/lease/%s -d '{"ID": 7, "TTL": 3600}'`
	m.Run("etcdctl put stays 1 && etcdctl put gone1 1 && etcdctl put 'gone 2' 1 && etcdctl put again 1 && " + fmt.Sprintf(lease, "grant"))
	f.exec(t, "CREATE TABLE {saved} AS SELECT * FROM {log} WHERE seq > 0")
	m.Run("etcdctl put gone1 2 && etcdctl del --prefix gone && etcdctl del again && etcdctl lease revoke 7 && " + compactAll)
	m.Run("keelson check")
	f.exec(t, "DELETE FROM {saved} WHERE seq IN (SELECT seq FROM {log})")
	f.exec(t, "INSERT INTO {log} SELECT * FROM {saved}")
	f.exec(t, fmt.Sprintf("UPDATE {kept} SET deleted = deleted - (SELECT count(*) FROM {saved}), freed = freed - "+
		"(SELECT sum(%d + length(header) + coalesce(length(KEY), 0) + coalesce(length(value), 0)) FROM {saved})", rowOverhead))
	m.Run("etcdctl put again 2 && " + fmt.Sprintf(lease, "grant"))
}

// TestReturnedKeysPage follows docs/returned-keys.md. With a history, it also works after the last right server has stopped.
func TestReturnedKeysPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct {
		open    func(*testing.T) failover
		history bool
	}{
		"postgres": {postgresFailover, false}, "postgres with a history": {postgresFailover, true},
		"mysql": {mysqlFailover, false}, "mysql with a history": {mysqlFailover, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			next := docspage.Open(t, "docs/returned-keys.md").Steps(t, "Delete the keys again")
			m, db := newAdvised(t), c.open(t)
			m.Setenv("KEELSON_DATASTORE", db.url)
			if c.history {
				m.Setenv("KEELSON_HISTORY_RETENTION", "24h")
			}
			servers := make(map[string]*harness.Process)
			use := func(name string) {
				m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/"+name+".sock"))
				m.Setenv("KEELSON_ENDPOINTS", "unix://"+m.Path("/run/"+name+".sock"))
			}
			restart := func(name string) {
				if running := servers[name]; running != nil {
					testaid.Must(t, running.Stop())
				}
				servers[name] = m.Serve("keelson --name=" + name + " --listen-client-urls=unix:///run/" + name + ".sock")
				use(name)
			}
			status := func(want string) {
				testaid.Eventually(t, "the status says "+want, func() bool {
					out, _ := m.Try("keelson status -o json")
					return strings.Contains(out, want)
				})
			}
			restart("a")
			db.damage(t, m)
			advice(t, m, "keelson check", `leftover: .* key "again" .*returned-keys.md\nleftover: .* lease 7 `)
			if c.history {
				advice(t, m, "keelson check", `returned: .* key "gone 2" .*\nreturned: .* key "gone1" .*\n.*4 things are wrong`)
				restart("a")
			}
			restart("b")
			if !c.history {
				status("has 2 keys more")
			}

			use("a")
			m.Run(next().Text)
			restart("b")
			m.Run("etcdctl put new 1")
			if list := m.Run(next().Text); list != "gone 2\ngone1\n" {
				t.Fatalf("the list is %q", list)
			}
			m.Run("etcdctl put gone1 wanted")
			m.Run(next().Text)
			restart("a")
			m.Run(compactAll)
			status(`"ok"`)
			m.Run(next().Text)
			restart("b")
			hasKeys(t, m, "again gone1 new stays tick")
		})
	}
}

// TestCheckAfterRestore: the history has later changes of the restored keys, which is no damage.
func TestCheckAfterRestore(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newAdvised(t)
	m.Setenv("KEELSON_DATASTORE", harness.StartPostgres(t).URL("keelson"))
	const serve = "keelson --history-retention=24h" + onSocket
	server := m.Serve(serve)
	m.Run("etcdctl put a 1 && etcdctl put b 1 && " + compactAll + " && etcdctl snapshot save old.db")
	for _, restore := range []string{
		"snapshot restore old.db --force", "restore old.db --yes", "import --from=old.db --to=$KEELSON_DATASTORE --force",
	} {
		m.Run("etcdctl put a 2 && etcdctl del b && " + compactAll)
		testaid.Must(t, server.Stop())
		m.Run("keelson " + restore + " && keelson check")
		server = m.Serve(serve)
		m.Run("for i in 1 2 3; do " + compactAll + " && keelson check; done")
	}
}
