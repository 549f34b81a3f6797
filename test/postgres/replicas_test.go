package postgres

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
	"github.com/keelson-io/keelson/test/harness"
)

// replicated is a database that can fail over any number of times. Its methods are for the test's goroutine.
type replicated interface {
	// url returns the address of the primary, which stays the same across failovers.
	url() string

	// keepRecords makes each append also copy its rows to the table kept.log, which nothing compacts.
	keepRecords()

	// keptRecords returns the rows of that table in order: the seq, and the header, key and value in hex. NULL is "-".
	keptRecords() []string

	// stores reports whether a row of the log or of the history contains these bytes.
	stores(data []byte) bool

	// addReplica starts a new replica, and returns the link that feeds it.
	addReplica() *link

	// caughtUp waits until the replica has everything that the primary has committed.
	caughtUp()

	// failOver kills the primary, closes the link and promotes the replica.
	failOver()
}

// link carries the replication. It can stall after a number of messages, so that a fault falls between any two commits,
// however close they are.
type link struct {
	proxy *proxy.Proxy

	mu sync.Mutex
	// Guarded by mu.
	left    int           // messages of the primary until the stall
	stalled chan struct{} // closed at the stall; nil unless one is planned
	resumed chan struct{} // closed at its end
	severed bool          // new connections are closed at once
}

func startLink(t *testing.T, socket string) *link {
	l := new(link)
	l.proxy = proxy.ForTest(t, "127.0.0.1:0", func(c proxy.Conn) {
		l.mu.Lock()
		severed := l.severed
		l.mu.Unlock()
		if !severed {
			c.Forward(socket, proxy.Copy, proxy.Tap(64<<10, func([]byte) { l.pass() }))
		}
	})
	t.Cleanup(l.resume)
	return l
}

func (l *link) hostPort() (host, port string) {
	host, port, _ = net.SplitHostPort(l.proxy.Address()) // a listener's address is valid
	return host, port
}

// pass waits while the link is stalled.
func (l *link) pass() {
	l.mu.Lock()
	planned, resumed := l.stalled != nil, l.resumed
	l.left--
	left := l.left
	if planned && left == -1 {
		close(l.stalled)
	}
	l.mu.Unlock()
	if planned && left < 0 {
		<-resumed
	}
}

// stallAfter lets n more messages pass. The result is closed when the next one is held.
func (l *link) stallAfter(n int) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left, l.stalled, l.resumed = n, make(chan struct{}), make(chan struct{})
	return l.stalled
}

// stallNow brings a planned stall forward.
func (l *link) stallNow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left = min(l.left, 0)
}

// sever closes the connections, and refuses new ones until resume. Messages that are held are lost.
func (l *link) sever() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.severed = true
	l.proxy.Disconnect()
	l.release()
}

func (l *link) resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.severed = false
	l.release()
}

// release ends a stall. mu is held.
func (l *link) release() {
	if l.stalled != nil {
		close(l.resumed)
		l.stalled = nil
	}
}

func (l *link) close() {
	l.sever()
	l.proxy.Close()
}

// replicatedPostgres has a streaming standby.
type replicatedPostgres struct {
	t                *testing.T
	synchronous      bool
	front            *harness.Proxy
	primary, standby *harness.Postgres
	link             *link
}

func startReplicatedPostgres(t *testing.T, synchronous bool) replicated {
	db := harness.StartPostgres(t, "wal_keep_size=256MB", "wal_retrieve_retry_interval=100ms")
	return &replicatedPostgres{t: t, synchronous: synchronous, front: harness.StartProxy(t, db.Dir), primary: db}
}

func (p *replicatedPostgres) url() string { return harness.PostgresURL(p.front.Dir, schema) }

func (p *replicatedPostgres) keepRecords() {
	query(p.t, p.primary, `CREATE SCHEMA kept;
		CREATE TABLE kept.log AS SELECT seq, header, key, value FROM keelson.log;
		CREATE FUNCTION kept.keep() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO kept.log VALUES (NEW.seq, NEW.header, NEW.key, NEW.value); RETURN NULL; END';
		CREATE TRIGGER keep AFTER INSERT ON keelson.log FOR EACH ROW EXECUTE FUNCTION kept.keep();`)
}

func (p *replicatedPostgres) keptRecords() []string {
	return query(p.t, p.primary, `SELECT seq, encode(header, 'hex'), coalesce(encode(key, 'hex'), '-'), coalesce(encode(value, 'hex'), '-')
		FROM kept.log ORDER BY seq`)
}

func (p *replicatedPostgres) stores(data []byte) bool {
	return len(query(p.t, p.primary, fmt.Sprintf(`SELECT 1 FROM keelson.log WHERE position('\x%x'::bytea IN value) > 0
		UNION SELECT 1 FROM keelson.history WHERE position('\x%[1]x'::bytea IN data) > 0`, data))) > 0
}

func (p *replicatedPostgres) addReplica() *link {
	t := p.t
	p.standby, p.link = p.primary.StartStandby(t), startLink(t, filepath.Join(p.primary.Dir, ".s.PGSQL.5432"))
	host, port := p.link.hostPort()
	source := "user=keelson application_name=linked sslmode=disable host=" + host + " port=" + port
	query(t, p.standby, "ALTER SYSTEM SET primary_conninfo = '"+source+"'; SELECT pg_reload_conf()")
	harness.Eventually(t, "the standby uses only the link", func() bool {
		return slices.Equal(query(t, p.primary, "SELECT application_name, state FROM pg_stat_replication"), []string{"linked\tstreaming"})
	})
	if p.synchronous {
		p.primary.MakeSynchronous(t)
	}
	return p.link
}

func (p *replicatedPostgres) caughtUp() {
	(&streaming{t: p.t, primary: p.primary, standby: p.standby}).caughtUp()
}

func (p *replicatedPostgres) failOver() {
	testaid.Must(p.t, p.primary.Kill())
	p.link.close()
	if done := query(p.t, p.standby, "SELECT pg_promote()"); done[0] != "t" {
		p.t.Fatalf("pg_promote: %q", done)
	}
	testaid.Must(p.t, os.RemoveAll(filepath.Join(p.primary.Dir, "data"))) // a long run would fill the disk
	p.primary = p.standby
	p.front.Redirect(p.primary.Dir)
}

// replicatedMariaDB has a replica that replays the whole binary log, and writes it again for the next one.
type replicatedMariaDB struct {
	t                *testing.T
	synchronous      bool
	front            *harness.Proxy
	primary, replica *harness.MySQL
	link             *link
	servers          int
}

func startReplicatedMariaDB(t *testing.T, synchronous bool) replicated {
	m := &replicatedMariaDB{t: t, synchronous: synchronous}
	m.primary = m.start()
	m.front = harness.StartDistantProxy(t, m.primary.Socket())
	return m
}

// start returns a server with an empty binary log. As a semi-synchronous primary, it never continues without its replica.
func (m *replicatedMariaDB) start() *harness.MySQL {
	m.servers++
	db := harness.StartMySQL(m.t, fmt.Sprint("server-id=", m.servers), "log-bin=b", "log-slave-updates=ON", "sync-binlog=1",
		"binlog-format=ROW", "innodb-log-file-size=16M", fmt.Sprint("rpl-semi-sync-slave-enabled=", m.synchronous),
		"rpl-semi-sync-master-wait-point=AFTER_SYNC", "rpl-semi-sync-master-timeout=3600000")
	inMariaDB(m.t, db, "RESET MASTER")
	return db
}

func (m *replicatedMariaDB) url() string { return harness.MySQLURL(m.front.Socket(), schema) }

func (m *replicatedMariaDB) keepRecords() {
	inMariaDB(m.t, m.primary, "CREATE DATABASE kept;"+
		"CREATE TABLE kept.log AS SELECT seq, header, `key`, value FROM keelson.keelson_log;"+
		"CREATE TRIGGER keelson.keep AFTER INSERT ON keelson.keelson_log FOR EACH ROW "+
		"INSERT INTO kept.log VALUES (NEW.seq, NEW.header, NEW.`key`, NEW.value);")
}

func (m *replicatedMariaDB) keptRecords() []string {
	return inMariaDB(m.t, m.primary, "SELECT seq, HEX(header), IFNULL(HEX(`key`), '-'), IFNULL(HEX(value), '-') "+
		"FROM kept.log WHERE seq > 0 ORDER BY seq")
}

func (m *replicatedMariaDB) stores(data []byte) bool {
	return len(inMariaDB(m.t, m.primary, fmt.Sprintf(`SELECT 1 FROM keelson.keelson_log WHERE LOCATE(x'%x', value) > 0
		UNION SELECT 1 FROM keelson.keelson_history WHERE LOCATE(x'%[1]x', data) > 0`, data))) > 0
}

func (m *replicatedMariaDB) addReplica() *link {
	t := m.t
	m.replica, m.link = m.start(), startLink(t, m.primary.Socket())
	inMariaDB(t, m.primary, fmt.Sprint("SET GLOBAL rpl_semi_sync_master_enabled = ", m.synchronous))
	host, port := m.link.hostPort()
	inMariaDB(t, m.replica, "CHANGE MASTER TO MASTER_HOST = '"+host+"', MASTER_PORT = "+port+
		", MASTER_USER = 'keelson', MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1; START SLAVE")
	if m.synchronous {
		harness.Eventually(t, "the replica is a semi-synchronous one", func() bool {
			return inMariaDB(t, m.primary, "SHOW STATUS LIKE 'Rpl_semi_sync_master_clients'")[0] == "Rpl_semi_sync_master_clients\t1"
		})
	}
	return m.link
}

func (m *replicatedMariaDB) caughtUp() {
	(&semiSync{t: m.t, primary: m.primary, replica: m.replica}).caughtUp()
}

// gtid matches the column Gtid_IO_Pos, which is the last transaction that a replica has received completely.
var gtid = regexp.MustCompile(`^0-\d+-\d+$`)

func (m *replicatedMariaDB) failOver() {
	t := m.t
	testaid.Must(t, m.primary.Kill())
	m.link.close()
	harness.Eventually(t, "the replica has read all that was sent", func() bool {
		return inMariaDB(t, m.replica, "SHOW STATUS LIKE 'Slave_running'")[0] == "Slave_running\tOFF"
	})
	status := strings.Split(inMariaDB(t, m.replica, "STOP SLAVE IO_THREAD; SHOW SLAVE STATUS")[0], "\t")
	at := slices.IndexFunc(status, gtid.MatchString)
	if at < 0 || inMariaDB(t, m.replica, "SELECT MASTER_GTID_WAIT('"+status[at]+"', 60)")[0] != "0" {
		t.Fatalf("the replica does not apply what it has received: %q", status)
	}
	inMariaDB(t, m.replica, "STOP SLAVE; RESET SLAVE ALL")
	testaid.Must(t, os.RemoveAll(filepath.Join(m.primary.Dir, "data"))) // a long run would fill the disk
	m.primary = m.replica
	m.front.Redirect(m.primary.Dir)
}
