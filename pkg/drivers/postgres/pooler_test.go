package postgres_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/pkg/drivers/postgres"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/eventlog/logtest"
)

// TestPgBouncer runs the suite through PgBouncer in transaction mode, in which each
// transaction of a connection may use another session of the server.
func TestPgBouncer(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	dir := pgtest.PgBouncer(t, server, "transaction")
	params := []string{"host=" + dir, "default_query_exec_mode=exec", "sslmode=disable"}
	h := harness(params...)
	logtest.Run(t, h)

	t.Run("Follow", func(t *testing.T) {
		log, other := suite.Opened(t, t.Name(), params...), suite.Opened(t, t.Name(), params...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		told, done := make(chan eventlog.Position, 1000), make(chan error, 1)
		go func() { done <- other.Follow(ctx, func(p eventlog.Position) { told <- p }) }()
		head := eventlog.Head{}
		sharedtest.AppendPut(t, log, &head, "a")
		for p := range told {
			if p == 1 {
				break
			}
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Follow: %v", err)
		}
	})

	t.Run("prepared", func(t *testing.T) {
		// PgBouncer may not support prepared statements. Then the error says what to do.
		var wg sync.WaitGroup
		for range 3 {
			log, err := postgres.Open(context.Background(), postgres.Options{
				URL: url(t, t.Name(), "host="+dir, "sslmode=disable"), Timeout: time.Second, Logger: sharedtest.Quiet(),
			})
			if err != nil {
				checkHint(t, err)
				continue
			}
			wg.Go(func() {
				defer log.Close()
				for range 50 {
					if _, err := log.Head(context.Background()); err != nil {
						checkHint(t, err)
						return
					}
				}
			})
		}
		wg.Wait()
	})
}

func checkHint(t *testing.T, err error) {
	t.Helper()
	if !strings.Contains(err.Error(), "default_query_exec_mode=exec") {
		t.Errorf("prepared statements through the pooler: %v", err)
	}
}

// TestScanWithOneConnection: a scan that holds a pooler's last connection fails and frees it.
func TestScanWithOneConnection(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	at := url(t, t.Name(), "host="+pgtest.PgBouncer(t, server, "transaction"), "default_query_exec_mode=exec", "sslmode=disable", "connect_timeout=60")
	log, err := suite.Open(at, 15*time.Second, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	for i := range 4 { // the size of PgBouncer's pool
		scan, err := log.Scan(t.Context(), func(eventlog.Position) (int64, error) { return 0, nil })
		if err == nil {
			defer scan.Close()
		}
		if refused := errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "no second database connection"); refused != (i == 3) {
			t.Fatalf("scan %d: %v", i, err)
		}
	}
	sharedtest.AppendPut(t, log, &head, "a")
}
