package mysql_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestBinaryLogFilter: a filter that excludes the database is refused on Galera, and causes a
// warning elsewhere.
func TestBinaryLogFilter(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	open := func(s *mytest.Server, database string) (warnings string, err error) {
		logger, hook := logrustest.NewNullLogger()
		log, err := suite.Open(s.URL(database), time.Minute, logrus.NewEntry(logger))
		if err != nil {
			return "", err
		}
		for _, e := range hook.AllEntries() {
			warnings += e.Message
		}
		return warnings, log.Close()
	}
	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=1", "binlog-ignore-db=ignored", "lower-case-table-names=1")
	for _, database := range []string{"ignored", "Ignored", "ignore"} {
		if warnings, err := open(s, database); err != nil || strings.Contains(warnings, "remove binlog-ignore-db=") != (database != "ignore") {
			t.Errorf("%s: %q, %v", database, warnings, err)
		}
	}

	const provider = "/usr/lib/galera/libgalera_smm.so"
	if _, err := os.Stat(provider); err != nil || !s.IsMariaDB() {
		t.Skip("Galera needs MariaDB and galera-4")
	}
	s = mytest.ForTest(t, "wsrep-on=ON", "wsrep-provider="+provider, "wsrep-new-cluster", "wsrep-cluster-address=gcomm://", "wsrep-node-address=127.0.0.1",
		"wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:"+servertest.FreePort(t), "binlog-format=ROW", "innodb-autoinc-lock-mode=2",
		"log-bin=b", "server-id=1", "sync-binlog=1", "binlog-do-db=listed")
	if _, err := open(s, "d"); !errors.Is(err, mysql.ErrUnsuited) || !strings.Contains(err.Error(), "add binlog-do-db=d,") {
		t.Errorf("a database that is not listed: %v", err)
	}
	if _, err := open(s, "listed"); err != nil {
		t.Error(err)
	}
}
