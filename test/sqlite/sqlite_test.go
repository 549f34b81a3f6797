// Package sqlite damages the files in which a keelson keeps its data: it flips bits,
// tears pages, fills the disk or makes it read-only. There are no such tests for
// PostgreSQL, which protects its own files.
package sqlite

import (
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
)

func TestMain(m *testing.M) {
	faultdisk.Main()
	os.Exit(m.Run())
}

const patience = 3 * time.Minute

// onSQLite makes StartServer use SQLite, whatever KEELSON_TEST_DATASTORE says.
var onSQLite = []string{"--datastore", "sqlite"}

func newClient(t *testing.T, s *harness.Server) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{s.Endpoint}, DialTimeout: 10 * time.Second,
		Logger: zap.NewNop(), // it would warn about every failed request
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
