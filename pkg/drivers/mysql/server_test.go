package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestHosts: keelson uses a host that accepts writes. It gives up newer data only when no
// host has it.
func TestHosts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	servers, ports := [2]*sql.DB{}, [2]string{}
	var last *mytest.Server
	for i := range servers {
		ports[i] = servertest.FreePort(t)
		s := mytest.ForTest(t, "bind-address=127.0.0.1", "port="+ports[i], "skip-name-resolve")
		db, err := sql.Open("mysql", s.DSN(""))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = db.Close() })
		servers[i], last = db, s
	}
	set := func(i int, readOnly string) {
		t.Helper()
		if _, err := servers[i].Exec("SET GLOBAL read_only = " + readOnly); err != nil {
			t.Fatal(err)
		}
	}
	set(0, "ON")
	at := fmt.Sprintf("mysql://%s:%s@127.0.0.1:%s,127.0.0.1:%s/d", mytest.User, mytest.Password, ports[0], ports[1])
	log, err := mysql.Open(context.Background(), mysql.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	only := strings.Replace(at, ",127.0.0.1:"+ports[1], "", 1)
	testaid.Eventually(t, "the error says that the server is read-only", func() bool { // on a busy machine, an attempt may time out first
		_, err := mysql.Open(context.Background(), mysql.Options{URL: only, Timeout: time.Second, Logger: sharedtest.Quiet()})
		if !errors.Is(err, mysql.ErrUnavailable) {
			t.Fatalf("a server that is read-only: %v", err)
		}
		return strings.Contains(err.Error(), "read-only")
	})

	// The other server takes over, and has none of the data.
	set(0, "OFF")
	empty, err := mysql.Open(context.Background(), mysql.Options{URL: only, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	defer empty.Close()
	set(1, "ON")
	if _, err := suite.Open(at, 3*time.Second, sharedtest.Quiet()); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("Open while a read-only host has newer data: %v", err)
	}
	target, err := mysql.Place(at).Target(&driver.Config{Logger: sharedtest.Quiet()}, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := target.Check(t.Context()); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("a dry run while a read-only host has newer data: %v", err)
	}
	if err := last.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Head(context.Background()); !errors.Is(err, mysql.ErrLost) {
		t.Errorf("Head after a failover that has lost everything: %v", err)
	}
}

// TestBinaryLog: a server with a binary log must sync it, and must log rows.
func TestBinaryLog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=0")
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	open := func() (*mysql.Log, error) {
		return mysql.Open(context.Background(), mysql.Options{URL: s.URL("d"), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	}
	if _, err := open(); !errors.Is(err, mysql.ErrNotDurable) || !strings.Contains(err.Error(), "sync_binlog = 1") {
		t.Errorf("a binary log that is not synced: %v", err)
	}
	for _, set := range []string{"sync_binlog = 1", "binlog_format = 'STATEMENT'"} {
		if _, err := db.Exec("SET GLOBAL " + set); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := open(); !errors.Is(err, mysql.ErrUnsuited) || !strings.Contains(err.Error(), "binlog_format") {
		t.Errorf("a binary log of statements: %v", err)
	}
	for _, format := range []string{"MIXED", "ROW"} {
		if _, err := db.Exec("SET GLOBAL binlog_format = '" + format + "'"); err != nil {
			t.Fatal(err)
		}
		log, err := open()
		if err != nil {
			t.Fatal(err)
		}
		head, _ := sharedtest.Load(t, log)
		sharedtest.AppendPut(t, log, &head, format)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestGalera: a node of a Galera Cluster can keep a log, unless it would go on without a
// majority. test/postgres has a cluster of three nodes.
func TestGalera(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const provider = "/usr/lib/galera/libgalera_smm.so"
	if _, err := os.Stat(provider); err != nil {
		t.Skip("Galera is not installed: install galera-4")
	}
	if server != nil && !server.IsMariaDB() {
		t.Skip("MySQL has no Galera Cluster")
	}
	s := mytest.ForTest(t, "wsrep-on=ON", "wsrep-provider="+provider, "wsrep-new-cluster", "wsrep-cluster-address=gcomm://",
		"wsrep-node-address=127.0.0.1", "wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:"+servertest.FreePort(t), "binlog-format=ROW", "innodb-autoinc-lock-mode=2")
	open := func() (*mysql.Log, error) { return suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet()) }
	log, err := open()
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, option := range []string{"pc.ignore_quorum", "pc.ignore_sb"} {
		for _, set := range []string{"true", "false", "Y", "N"} {
			if _, err := db.Exec("SET GLOBAL wsrep_provider_options = '" + option + "=" + set + "'"); err != nil {
				t.Fatal(err)
			}
			again, err := open()
			if err == nil {
				err = again.Close()
			}
			if refused := errors.Is(err, mysql.ErrUnsuited) && strings.Contains(err.Error(), option+"=false"); refused != (set == "true" || set == "Y") {
				t.Errorf("%s=%s: %v", option, set, err)
			}
		}
	}
	checkSplitBrainLater(t, s.URL("d"), db)
}
