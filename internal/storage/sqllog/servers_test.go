// These tests need servers that Debian does not package: see make test-servers.

package sqllog_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

func programsIn(t *testing.T, variable string) string {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Fatalf("set %s to the directory of the server's programs", variable)
	}
	return os.Getenv(variable)
}

func administer(t *testing.T, driver, dsn string) database {
	t.Helper()
	admin, err := sql.Open(driver, dsn)
	testaid.Must(t, err)
	t.Cleanup(func() { _ = admin.Close() })
	return database{admin: admin}
}

// TestOldServers: a server that is too old is refused before any table is created.
func TestOldServers(t *testing.T) {
	tier.Scheduled(t, "servers")
	check := func(t *testing.T, d database, err error, want string) {
		var tables int
		testaid.Must(t, d.admin.QueryRow("SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'keelson'").Scan(&tables))
		if err == nil || !strings.Contains(err.Error(), "too old") || !strings.Contains(err.Error(), want) || tables > 0 {
			t.Errorf("%d tables, %v", tables, err)
		}
	}
	t.Run("postgres", func(t *testing.T) {
		t.Setenv(launch.PostgresBinEnv, programsIn(t, "KEELSON_OLD_POSTGRES_BIN"))
		s := pgtest.ForTest(t)
		_, err := postgres.Open(t.Context(), postgres.Options{URL: s.URL("postgres"), Timeout: time.Minute})
		check(t, administer(t, "pgx", s.URL("postgres")), err, "PostgreSQL 13")
	})
	t.Run("mysql", func(t *testing.T) {
		t.Setenv(launch.MySQLBinEnv, programsIn(t, "KEELSON_OLD_MYSQL_BIN"))
		s := mytest.ForTest(t)
		_, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL("keelson"), Timeout: time.Minute})
		check(t, administer(t, "mysql", s.DSN("")), err, "MySQL 8.0")
	})
}

// TestGroupReplication: a primary that cannot reach its group answers no read.
func TestGroupReplication(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	seed := "127.0.0.1:" + servertest.FreePort(t)
	join := func(id, address, bootstrap string) (*mytest.Server, database) {
		s := mytest.ForTest(t, "server-id="+id, "bind-address=127.0.0.1", "port="+servertest.FreePort(t), "report-host=127.0.0.1",
			"gtid-mode=ON", "enforce-gtid-consistency=ON", "plugin-load-add=group_replication.so", "group-replication-start-on-boot=OFF",
			"group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "group-replication-recovery-get-public-key=ON",
			"group-replication-local-address="+address, "group-replication-group-seeds="+seed, "group-replication-bootstrap-group="+bootstrap)
		d := administer(t, "mysql", s.DSN(""))
		d.exec(t, "RESET BINARY LOGS AND GTIDS", "START GROUP_REPLICATION USER = '"+mytest.User+"', PASSWORD = '"+mytest.Password+"'")
		return s, d
	}
	primary, d := join("1", seed, "ON")
	secondary, _ := join("2", "127.0.0.1:"+servertest.FreePort(t), "OFF")
	retryUntil(t, func() error {
		return d.admin.QueryRow("SELECT 1 FROM performance_schema.replication_group_members WHERE member_state = 'ONLINE' HAVING COUNT(*) = 2").Scan(new(int))
	})
	log, err := mysql.Open(t.Context(), mysql.Options{URL: primary.URL("d"), Timeout: 20 * time.Second, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")

	testaid.Must(t, secondary.Process().Signal(syscall.SIGKILL))
	retryUntil(t, func() error {
		return d.admin.QueryRow("SELECT 1 FROM performance_schema.replication_group_members WHERE member_state = 'UNREACHABLE'").Scan(new(int))
	})
	if head, err := log.Head(context.Background()); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("Head without a majority: %d, %v", head, err)
	}
	if _, err := mysql.Open(t.Context(), mysql.Options{URL: primary.URL("d"), Timeout: 10 * time.Second}); err == nil || !strings.Contains(err.Error(), "majority") {
		t.Errorf("Open without a majority: %v", err)
	}
}

// TestMemberOutsideGroup: a writable member is refused until it joins its group or gives up the
// plugin. The check needs no global privilege.
func TestMemberOutsideGroup(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t, "server-id=1", "gtid-mode=ON", "enforce-gtid-consistency=ON", "plugin-load-add=group_replication.so",
		"group-replication-start-on-boot=OFF", "group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
		"group-replication-local-address=127.0.0.1:"+servertest.FreePort(t), "group-replication-bootstrap-group=ON")
	d := administer(t, "mysql", s.DSN(""))
	d.exec(t, "CREATE USER plain", "GRANT ALL ON d.* TO plain")
	open := func() error {
		at := strings.Replace(s.URL("d"), mytest.User+":"+mytest.Password, "plain", 1)
		log, err := mysql.Open(t.Context(), mysql.Options{URL: at, Logger: sharedtest.Quiet()})
		if err != nil {
			return err
		}
		return log.Close()
	}
	follow := func(advice string) {
		retryUntil(t, func() error {
			err := open()
			if err == nil {
				t.Fatal("a member outside its group is used")
			}
			if strings.Contains(err.Error(), advice) {
				return nil
			}
			return err
		})
		d.exec(t, advice)
		retryUntil(t, open)
	}
	follow("START GROUP_REPLICATION")
	log, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL("d"), Timeout: 20 * time.Second, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	d.exec(t, "STOP GROUP_REPLICATION", "SET GLOBAL read_only = OFF")
	retryUntil(t, func() error {
		if answers(t, log) {
			return errors.New("an open connection keeps using a member that has left its group")
		}
		return nil
	})
	follow("UNINSTALL PLUGIN group_replication")
}

// TestReadOnlySchema: MySQL's READ ONLY database refuses writes for certain, and fails Head.
func TestReadOnlySchema(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t)
	log, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL("d"), Timeout: 20 * time.Second, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	d := administer(t, "mysql", s.DSN(""))
	d.exec(t, "ALTER DATABASE d READ ONLY = 1")
	b := sharedtest.Put(head, "a")
	if err := log.Append(t.Context(), &b); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("Append: %v", err)
	}
	if answers(t, log) {
		t.Error("Head succeeds")
	}
	d.exec(t, "ALTER DATABASE d READ ONLY = 0")
	sharedtest.AppendPut(t, log, &head, "a")
}

// TestRedoLog: MySQL without a redo log is refused until the advice is followed.
func TestRedoLog(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t)
	d := administer(t, "mysql", s.DSN(""))
	d.exec(t, "ALTER INSTANCE DISABLE INNODB REDO_LOG")
	opt := mysql.Options{URL: s.URL("d"), Timeout: time.Minute, Logger: sharedtest.Quiet()}
	_, err := mysql.Open(t.Context(), opt)
	if !errors.Is(err, mysql.ErrUnsuited) {
		t.Fatalf("Open: %v", err)
	}
	_, advice, _ := strings.Cut(err.Error(), "server's data: ")
	d.exec(t, advice)
	log, err := mysql.Open(t.Context(), opt)
	testaid.Must(t, err)
	testaid.Must(t, log.Close())
}
