package embed

import (
	"database/sql"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

func TestLongSocketPathPrecedesTakeover(t *testing.T) {
	c := new(Config)
	c.ListenClientURLs = []string{"unix:///" + strings.Repeat("x", 120)}
	if err := checkAddresses(t.Context(), c); err == nil {
		t.Error("the path is accepted")
	}
	c.ListenClientURLs, c.ListenClientHTTPURLs = nil, c.ListenClientURLs
	if err := checkAddresses(t.Context(), c); err == nil {
		t.Error("the path is accepted as an HTTP URL")
	}
}

func TestSocketGroupPrecedesTakeover(t *testing.T) {
	t.Chdir(t.TempDir())
	c := new(Config)
	c.ListenClientURLs = []string{"unix://./k"}
	for group, valid := range map[string]bool{"": true, strconv.Itoa(os.Getgid()): true, "no-such-group": false} {
		c.SocketGroup = group
		if err := checkAddresses(t.Context(), c); (err == nil) != valid {
			t.Errorf("group %q: %v", group, err)
		}
	}
}

func TestSocketDirectoryPrecedesTakeover(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("file", nil, 0o600), os.Symlink("missing", "link")); err != nil {
		t.Fatal(err)
	}
	c := new(Config)
	for path, valid := range map[string]bool{"k": true, "new/dir/k": true, "file": false, "file/k": false, "link/k": false} {
		c.ListenClientURLs = []string{"unix://./" + path}
		if err := checkAddresses(t.Context(), c); (err == nil) != valid {
			t.Errorf("%s: %v", path, err)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 2 {
		t.Errorf("the check left %v, %v", left, err)
	}
}

// The takeover does not read the version table, so a fault there strikes when the server opens the data.
func TestOpenFailsAfterTakeover(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		open          func(*testing.T) *sqlStore
		lock, upgrade string
		errNewer      error
	}{
		"postgres": {postgresStore, "BEGIN; LOCK TABLE keelson_public.version", "UPDATE keelson_public.version SET version = 999", postgres.ErrNewer},
		"mysql":    {mysqlStore, "LOCK TABLES keelson_version WRITE", "UPDATE keelson_version SET version = 999", mysql.ErrNewer},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := c.open(t)
			logger, logs := test.NewNullLogger()
			cfg := Config{Kine: &KineConfig{Endpoint: store.dsn}, ListenClientURLs: []string{"http://127.0.0.1:0"}, Logger: logrus.NewEntry(logger)}
			if store.driver == "mysql" {
				cfg.Kine.Endpoint = "mysql://" + store.dsn
			}
			startAndStop := func() error {
				s, err := Start(testaid.Context(t), cfg)
				if err != nil {
					return err
				}
				return s.Close()
			}
			testaid.Must(t, startAndStop())

			locker, err := sql.Open(store.driver, store.dsn)
			testaid.Must(t, err)
			_, err = locker.ExecContext(t.Context(), c.lock)
			testaid.Must(t, err)
			logs.Reset()
			result := make(chan error, 1)
			go func() { result <- startAndStop() }()
			retried := func() bool { return testaid.CountLog(logs, "cannot use the endpoint yet") > 0 }
			testaid.Eventually(t, "the first attempt ends", func() bool { return retried() || len(result) > 0 })
			testaid.Must(t, locker.Close())
			if err := <-result; err != nil || !retried() {
				t.Fatalf("start on a stalled database: %v, retried: %t; want success after a retry", err, retried())
			}

			store.exec(t, c.upgrade)
			if err := startAndStop(); !errors.Is(err, c.errNewer) {
				t.Errorf("start on a newer schema: %v, want ErrNewer without waiting", err)
			}
		})
	}
}
