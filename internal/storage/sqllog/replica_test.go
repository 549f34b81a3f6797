package sqllog_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestWritableReplica: a replica without read_only is first in the URL, but its source is used.
// While the source is down, the replica is not used until it is promoted.
func TestWritableReplica(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	start := func(id string) (*mytest.Server, database, string) {
		port := servertest.FreePort(t)
		s := mytest.ForTest(t, "bind-address=127.0.0.1", "port="+port, "skip-name-resolve", "log-bin=b", "sync-binlog=1", "server-id="+id)
		admin, err := sql.Open("mysql", s.DSN(""))
		testaid.Must(t, err)
		t.Cleanup(func() { _ = admin.Close() })
		return s, database{admin: admin}, port
	}
	s, replica, first := start("1")
	primary, source, second := start("2")
	change := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %s, SOURCE_USER = '%s', SOURCE_PASSWORD = '%s', GET_SOURCE_PUBLIC_KEY = 1"
	running := "SELECT 1 FROM performance_schema.replication_connection_status WHERE service_state = 'ON'"
	if s.IsMariaDB() {
		change = "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %s, MASTER_USER = '%s', MASTER_PASSWORD = '%s'"
		running = "SELECT 1 FROM information_schema.global_status WHERE variable_name = 'SLAVE_RUNNING' AND variable_value = 'ON'"
	}
	replica.exec(t, fmt.Sprintf(change, second, mytest.User, mytest.Password), "START REPLICA")
	// Once a database has arrived, the replica has left the states in which it connects.
	source.exec(t, "CREATE DATABASE d")
	retryUntil(t, func() error {
		return replica.admin.QueryRow(running + " AND EXISTS (SELECT 1 FROM information_schema.schemata WHERE schema_name = 'd')").Scan(new(int))
	})

	at := fmt.Sprintf("mysql://%s:%s@127.0.0.1:%s,127.0.0.1:%s/d", mytest.User, mytest.Password, first, second)
	var log *mysql.Log
	retryUntil(t, func() (err error) { // with the default timeout, since the refusal below takes all of it
		log, err = mysql.Open(t.Context(), mysql.Options{URL: at, Logger: sharedtest.Quiet()})
		return err
	})
	defer log.Close()
	if err := source.admin.QueryRow("SELECT version FROM d.keelson_version").Scan(new(int)); err != nil {
		t.Fatalf("the source lacks the tables: %v", err)
	}

	batch := sharedtest.Put(eventlog.Head{}, "a")
	retryUntil(t, func() error {
		if head, err := log.Head(t.Context()); head > 0 || err != nil {
			return err
		}
		return log.Append(t.Context(), &batch)
	})
	retryUntil(t, func() error {
		return replica.admin.QueryRow("SELECT 1 FROM d.keelson_log WHERE seq = 1").Scan(new(int))
	})
	alone, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL("d"), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer alone.Close()
	examines(t, alone.Roster(), "STOP REPLICA")
	testaid.Must(t, primary.Kill())
	retryUntil(t, func() error {
		_, err := log.Head(t.Context())
		if err == nil {
			t.Fatal("the log uses the replica")
		}
		if !strings.Contains(err.Error(), "stop its replication") {
			return err
		}
		return nil
	})
	replica.exec(t, "STOP REPLICA")
	examines(t, alone.Roster(), "")
	retryUntil(t, func() error { _, err := log.Head(t.Context()); return err })
}

// TestTailOnReplica: after an unknown outcome, an empty tail means that the batch is not stored. A replica cannot know that.
func TestTailOnReplica(t *testing.T) {
	d := sharedServer(t, "mysql").fresh()
	log, err := mysql.Open(t.Context(), mysql.Options{URL: d.url(d.name), Timeout: 3 * time.Second, Logger: testaid.NoLog()})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	_, err = log.Head(t.Context()) // a new connection would be refused
	testaid.Must(t, err)
	setGlobal(t, d, "read_only", "ON")
	if batches, err := log.Tail(t.Context(), 0, 1); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("Tail: %v, %v", batches, err)
	}
}
