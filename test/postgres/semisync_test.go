package postgres

import (
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// semiSync is a MariaDB with a semi-synchronous replica: a commit is acknowledged, and
// visible to others, only when both have it.
type semiSync struct {
	t                *testing.T
	primary, replica *harness.MySQL
	serving          *harness.MySQL // the current one of the two
}

func startSemiSync(t *testing.T) *pair {
	t.Helper()
	start := func(settings ...string) *harness.MySQL {
		return harness.StartMySQL(t, slices.Concat(harness.Listening(t), settings)...)
	}
	s := &semiSync{
		t: t,
		primary: start("server-id=1", "log-bin=b", "sync-binlog=1", "binlog-format=ROW",
			"rpl-semi-sync-master-wait-point=AFTER_SYNC", "rpl-semi-sync-master-timeout=60000"),
		replica: start("server-id=2", "read-only=ON", "rpl-semi-sync-slave-enabled=ON"),
	}
	s.serving = s.primary
	inMariaDB(t, s.primary, "SET GLOBAL rpl_semi_sync_master_enabled = ON") // before there is a replica, the primary would wait for it
	host, port, _ := strings.Cut(s.primary.Address, ":")
	inMariaDB(t, s.replica, "CHANGE MASTER TO MASTER_HOST = '"+host+"', MASTER_PORT = "+port+", MASTER_USER = 'keelson', MASTER_USE_GTID = slave_pos; START SLAVE")
	harness.Eventually(t, "the replica is a semi-synchronous one", func() bool {
		return slices.Equal(inMariaDB(t, s.primary, "SHOW STATUS LIKE 'Rpl_semi_sync_master_clients'"), []string{"Rpl_semi_sync_master_clients\t1"})
	})
	p := &pair{cluster: &cluster{t: t, log: func() []faults.Event { return readMariaDB(t, s.serving) }}, replication: s}
	for n := range failoverInstances {
		i := &instance{name: string(rune('a' + n))}
		i.Server = startInstance(t, i.name, harness.MySQLServersURL(schema, s.primary, s.replica))
		p.instances = append(p.instances, i)
		if n == 0 {
			keepInMariaDB(t, s.primary)
		}
	}
	return p
}

func (s *semiSync) caughtUp() {
	s.t.Helper()
	position := inMariaDB(s.t, s.primary, "SELECT @@GLOBAL.gtid_binlog_pos")[0]
	if done := inMariaDB(s.t, s.replica, "SELECT MASTER_GTID_WAIT('"+position+"', 60)"); done[0] != "0" {
		s.t.Fatalf("the replica does not catch up with %s: %q", position, done)
	}
}

// disconnect also lets the primary go on alone, as it does after
// rpl_semi_sync_master_timeout.
func (s *semiSync) disconnect() {
	s.t.Helper()
	inMariaDB(s.t, s.primary, "SET GLOBAL rpl_semi_sync_master_timeout = 100")
	inMariaDB(s.t, s.replica, "STOP SLAVE IO_THREAD")
}

func (s *semiSync) failOver() {
	s.t.Helper()
	if err := s.primary.Kill(); err != nil {
		s.t.Fatal(err)
	}
	inMariaDB(s.t, s.replica, "STOP SLAVE IO_THREAD")
	harness.Eventually(s.t, "the replica has applied what it has received", func() bool {
		return strings.Contains(inMariaDB(s.t, s.replica, "SHOW SLAVE STATUS")[0], "has read all relay log")
	})
	inMariaDB(s.t, s.replica, "STOP SLAVE; RESET SLAVE ALL; SET GLOBAL read_only = OFF")
	s.serving = s.replica
}
