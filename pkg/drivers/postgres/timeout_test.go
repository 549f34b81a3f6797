package postgres_test

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestConnectTimeout: a call reaches the last host while the others are dead and silent,
// as after a failover, unless the URL says how long each host may take.
func TestConnectTimeout(t *testing.T) {
	t.Setenv("PGCONNECT_TIMEOUT", "")
	for url, want := range map[string]time.Duration{
		"postgres://u@a/d":                     postgres.DefaultTimeout,
		"postgres://u@a,b/d":                   postgres.DefaultTimeout / 2,
		"postgres://u@a,b/d?connect_timeout=5": postgres.DefaultTimeout,
	} {
		if got, err := postgres.ConnectTimeout(url); err != nil || got != want {
			t.Errorf("%s: %v, %v, want %v", url, got, err, want)
		}
	}
}
