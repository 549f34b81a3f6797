package mysql_test

import (
	"database/sql"
	neturl "net/url"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// ProxySQL does not pass on a KILL with a plain number. It ends its own client with that number instead.
var (
	anyKill   = regexp.MustCompile(`(?i)^KILL\s`)
	plainKill = regexp.MustCompile(`(?i)^KILL\s+(CONNECTION\s+|QUERY\s+)?\d+\s*$`)
)

// TestKillsOnlyTheHolder: a silent session ends if it still has the lock when the KILL arrives, and only then.
func TestKillsOnlyTheHolder(t *testing.T) {
	t.Parallel()
	for name, releases := range map[string]bool{"it keeps the lock": false, "it releases the lock just in time": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			direct, err := neturl.Parse(url(t, t.Name()))
			testaid.Must(t, err)
			var holder atomic.Pointer[sql.Conn]
			var killed atomic.Bool
			router := proxy.ForTest(t, filepath.Join(testaid.ShortDir(t), "s"), func(c proxy.Conn) {
				c.Forward(direct.Query().Get("socket"), proxy.Tap(1<<16, func(packet []byte) {
					statement := packet[min(5, len(packet)):]
					if plainKill.Match(statement) {
						t.Errorf("behind ProxySQL, %s may end another client's session", statement)
					}
					if anyKill.Match(statement) && !killed.Swap(true) && releases {
						if _, err := holder.Load().ExecContext(ctx, "DO RELEASE_LOCK("+mysql.HolderLock+")"); err != nil {
							t.Error(err)
						}
					}
				}), proxy.Copy)
			})
			log, err := suite.Open(url(t, t.Name(), "socket="+router.Address()), time.Minute, sharedtest.Quiet())
			testaid.Must(t, err)
			defer log.Close()
			db, err := sql.Open("mysql", server.DSN(database(t.Name())))
			testaid.Must(t, err)
			defer db.Close()
			session, err := db.Conn(ctx)
			testaid.Must(t, err)
			defer session.Close()
			holder.Store(session)
			_, err = session.ExecContext(ctx, "DO GET_LOCK("+mysql.HolderLock+", 60)")
			testaid.Must(t, err)

			testaid.Eventually(t, "a KILL", func() bool {
				testaid.Must(t, log.EndDeadSessions(ctx))
				return killed.Load()
			})
			if err := session.PingContext(ctx); (err == nil) != releases {
				t.Errorf("a ping of the session: %v", err)
			}
		})
	}
}

// TestNoTemporaryTablesOnDisk: on a slow disk, they would hold up new connections and the search for dead sessions.
func TestNoTemporaryTablesOnDisk(t *testing.T) {
	tier.Scheduled(t, "servers")
	t.Parallel()
	url(t, "") // skips without a server
	if server.IsMariaDB() {
		t.Skip("needs MySQL: MariaDB does not sync its temporary tables")
	}
	s := mytest.ForTest(t) // the counter is global
	db, err := sql.Open("mysql", s.DSN(""))
	testaid.Must(t, err)
	defer db.Close()
	created := func() (tables int) {
		testaid.Must(t, db.QueryRow("SHOW GLOBAL STATUS LIKE 'Created_tmp_disk_tables'").Scan(new(string), &tables))
		return tables
	}
	before := created()
	log, err := suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet())
	testaid.Must(t, err)
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &head, "a")
	db.SetMaxOpenConns(1) // one session keeps the database and the lock
	_, err = db.Exec("USE d")
	testaid.Must(t, err)
	_, err = db.Exec("DO GET_LOCK(" + mysql.HolderLock + ", 60)")
	testaid.Must(t, err)
	tables := created() - before
	testaid.Must(t, log.EndDeadSessions(t.Context()))
	if all := created() - before; all > 0 {
		t.Errorf("%d tables were created on disk, %d of them to find dead sessions", all, all-tables)
	}
}
