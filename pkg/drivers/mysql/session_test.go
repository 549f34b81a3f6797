package mysql_test

import (
	"bytes"
	"crypto/tls"
	"database/sql"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestServerOptions: an old MariaDB is refused. A session variable that the server overrides
// and a risky replication mode draw warnings, whose advice works.
func TestServerOptions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url(t, t.Name()) // skips without a server
	if !server.IsMariaDB() {
		t.Skip("only MariaDB can report another version")
	}
	old := mytest.ForTest(t, "version=10.1.48-MariaDB")
	if _, err := suite.Open(old.URL("d"), time.Minute, sharedtest.Quiet()); !errors.Is(err, mysql.ErrUnsuited) || !strings.Contains(err.Error(), "10.1.48-MariaDB, is too old") {
		t.Errorf("an old MariaDB: %v", err)
	}

	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=1", "maximum-net-write-timeout=20", "rpl-semi-sync-master-enabled=ON", "rpl-semi-sync-master-wait-point=AFTER_COMMIT")
	warnings := func() (all string) {
		logger, hook := logrustest.NewNullLogger()
		log, err := suite.Open(s.URL("d"), time.Minute, logrus.NewEntry(logger))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		for _, e := range hook.AllEntries() {
			all += e.Message + "\n"
		}
		return all
	}
	got := warnings()
	_, advice, ok := strings.Cut(got, "clients have read: ")
	if !ok || !strings.Contains(got, "net_write_timeout=20 ") {
		t.Fatalf("the warnings are %q", got)
	}
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(strings.Split(advice, "\n")[0]); err != nil {
		t.Fatal(err)
	}
	if got := warnings(); strings.Contains(got, "semi-synchronous") {
		t.Errorf("after following the advice: %q", got)
	}
	checkBinlogFormat(t, s.URL("d"), db)
	checkNewDatabase(t, s.URL("fresh"), db)
}

// checkNewDatabase: the server's defaults neither prevent creating a database nor cut off advice.
func checkNewDatabase(t *testing.T, at string, admin *sql.DB) {
	if _, err := admin.Exec("SET GLOBAL tx_read_only = 1, group_concat_max_len = 4"); err != nil {
		t.Fatal(err)
	}
	log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
	if _, err := admin.Exec("ALTER TABLE fresh.keelson_kept ENGINE=MyISAM"); err != nil { // its session is older than the defaults
		t.Fatal(err)
	}
	if _, err := suite.Open(at, time.Minute, sharedtest.Quiet()); err == nil || !strings.Contains(err.Error(), "ALGORITHM=COPY") {
		t.Errorf("the advice is %v", err)
	}
}

// checkBinlogFormat: sessions that began with binlog_format=STATEMENT are replaced once the
// server's format is corrected.
func checkBinlogFormat(t *testing.T, at string, admin *sql.DB) {
	if _, err := admin.Exec("SET GLOBAL binlog_format = 'STATEMENT'"); err != nil {
		t.Fatal(err)
	}
	log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	const advice = "SET GLOBAL binlog_format = 'ROW'"
	b := sharedtest.Put(eventlog.Head{}, "a")
	if err := log.Append(t.Context(), &b); err == nil || !strings.Contains(err.Error(), advice) {
		t.Fatalf("a write: %v", err)
	}
	if _, err := admin.Exec(advice); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if err = log.Append(t.Context(), &b); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after following the advice: %v", err)
		}
	}
}

// checkSplitBrainLater is part of TestGalera: a running log stops using a node that gets a
// split-brain option, and resumes once the option is off.
func checkSplitBrainLater(t *testing.T, at string, admin *sql.DB) {
	log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	log.SetTimeout(time.Second)
	until := func(statement string, done func(error) bool) (err error) {
		if _, err := admin.Exec(statement); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			if _, err = log.Head(t.Context()); done(err) {
				return err
			}
		}
		t.Fatalf("after %s: %v", statement, err)
		return nil
	}
	for mistake, advice := range map[string]string{
		"SET GLOBAL wsrep_provider_options = 'pc.ignore_sb=true'": "SET GLOBAL wsrep_provider_options = 'pc.ignore_sb=false'",
		"SET GLOBAL wsrep_on = OFF":                               "SET GLOBAL wsrep_on = ON",
	} {
		if err := until(mistake, func(err error) bool { return err != nil && strings.Contains(err.Error(), advice) }); !errors.Is(err, mysql.ErrUnavailable) {
			t.Errorf("%v, want ErrUnavailable", err)
		}
		_ = until(advice, func(err error) bool { return err == nil })
	}
}

// TestKineDatabase: keelson creates and uses a database whose name has a dot and a slash.
func TestKineDatabase(t *testing.T) {
	url(t, t.Name()) // skips without a server
	t.Cleanup(func() { execSQL(t, "DROP DATABASE `k3s.prod/a`") })
	log, err := suite.Open("mysql://"+server.DSN("k3s.prod%2Fa?parseTime=true&charset=gbk&timeout=10s"), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
}

// tokenGateway stands in for a server that takes tokens. It asks for the password in clear
// text, inside TLS if the client agrees, and then logs in to the real server without one.
type tokenGateway struct {
	tls      *tls.Config
	token    atomic.Value // the valid one
	received atomic.Int64 // how many passwords clients have sent
}

func readPacket(c net.Conn) []byte {
	var header [4]byte
	if _, err := io.ReadFull(c, header[:]); err != nil {
		return nil
	}
	body := make([]byte, int(header[0])|int(header[1])<<8|int(header[2])<<16)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil
	}
	return body
}

func writePacket(c net.Conn, seq byte, body []byte) {
	_, _ = c.Write(append([]byte{byte(len(body)), byte(len(body) >> 8), 0, seq}, body...)) // the next read fails too
}

func (g *tokenGateway) serve(client net.Conn) {
	const tlsFlag, userOffset = 8, 32 // the flag is in the second byte of the capabilities
	defer client.Close()
	db, err := net.Dial("unix", filepath.Join(server.Dir(), "s"))
	if err != nil {
		return
	}
	defer db.Close()
	greeting := readPacket(db)
	greeting[bytes.IndexByte(greeting, 0)+15] |= tlsFlag
	writePacket(client, 0, greeting)
	login, seq := readPacket(client), byte(2)
	if len(login) == userOffset { // a request for TLS
		client = tls.Server(client, g.tls)
		login, seq = readPacket(client), 3
	}
	if login == nil {
		return
	}
	writePacket(client, seq, []byte("\xfemysql_clear_password\x00"))
	password := readPacket(client)
	if len(password) <= 1 { // nothing, or the command to quit
		return
	}
	if g.received.Add(1); string(password) != g.token.Load().(string)+"\x00" {
		writePacket(client, seq+2, []byte("\xff\x15\x04#28000Access denied"))
		return
	}
	login[1] &^= tlsFlag
	proof := userOffset + bytes.IndexByte(login[userOffset:], 0) + 1
	writePacket(db, 1, slices.Concat(login[:proof], []byte{0}, login[proof+1+int(login[proof]):]))
	writePacket(client, seq+2, readPacket(db))
	var copies sync.WaitGroup
	copies.Go(func() { _, _ = io.Copy(client, db) })
	_, _ = io.Copy(db, client)
	_ = db.Close()
	copies.Wait()
}

// TestTokens: a token goes only to a verified server, or over TLS with the user's consent, and
// each new connection reads it from its file.
func TestTokens(t *testing.T) {
	url(t, t.Name()) // drops the database afterwards
	execSQL(t, "CREATE USER iam")
	t.Cleanup(func() { execSQL(t, "DROP USER iam") })
	execSQL(t, "GRANT ALL ON "+database(t.Name())+".* TO iam")
	dir, ca := t.TempDir(), certtest.New(t)
	caFile, tokenFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "token")
	ca.Write(t, caFile)
	g := &tokenGateway{tls: &tls.Config{Certificates: []tls.Certificate{ca.Issue(t, dir, "db")}}}
	renew := func(token string) {
		g.token.Store(token)
		if err := os.WriteFile(tokenFile, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	renew("first")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			serving.Go(func() { g.serve(c) })
		}
	})
	at := "mysql://iam@" + listener.Addr().String() + "/" + database(t.Name()) + "?password-file=" + tokenFile

	const verify, consent = "set ssl-mode=VERIFY_IDENTITY", "set allowCleartextPasswords=true"
	for params, advice := range map[string]string{
		"": verify, "&ssl-mode=REQUIRED": verify, "&allowCleartextPasswords=1": verify, "&allowCleartextPasswords=1&tls=false": verify,
		"&ssl-mode=VERIFY_CA&ssl-ca=" + caFile: verify, "&allowCleartextPasswords=0&ssl-ca=" + caFile: consent,
	} {
		_, err := suite.Open(at+params, time.Minute, sharedtest.Quiet())
		if !errors.Is(err, mysql.ErrURL) || !strings.Contains(err.Error(), advice) || g.received.Load() > 0 {
			t.Errorf("%q: the gateway has received %d tokens; %v", params, g.received.Load(), err)
		}
	}
	for _, params := range []string{"&ssl-mode=VERIFY_IDENTITY&ssl-ca=" + caFile, "&tls=skip-verify&allowCleartextPasswords=true"} {
		log, err := suite.Open(at+params, time.Minute, sharedtest.Quiet())
		if err != nil {
			t.Fatalf("%q: %v", params, err)
		}
		renew("token for " + params)
		if _, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil { // on a new connection
			t.Errorf("%q, with a renewed token: %v", params, err)
		}
		_ = log.Close()
	}
}

// TestStatementTimeLimit: the limit is lifted before the first query, which reads the server's variables.
func TestStatementTimeLimit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s, limit := mytest.ForTest(t), "max_execution_time = 1"
	if s.IsMariaDB() {
		limit = "max_statement_time = 0.000001"
	}
	log, err := suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("SET GLOBAL " + limit)
	if err := errors.Join(err, db.Close(), log.Close()); err != nil {
		t.Fatal(err)
	}
	if report, err := mysql.Place(s.URL("d")).Check(t.Context(), nil); err != nil || len(report.Findings) > 0 {
		t.Errorf("%+v, %v", report, err)
	}
}
