package postgres

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestStartAfterFailover: no instance saw the failover, and nothing was written since. The old
// primary comes back with equal data, and a second instance must not split the cluster.
func TestStartAfterFailover(t *testing.T) {
	tier.Full(t)
	for name, start := range map[string]func(*testing.T) twoHosts{"PostgreSQL": twoPostgres, "MariaDB": twoMariaDBs} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t)
			first := startInstance(t, "first", h.both)
			putKey(t, first, "before")
			first.Kill()
			h.caughtUp()
			h.failOver()
			first.Restart()
			if err := h.primary.Start(); err != nil {
				t.Fatal(err)
			}
			second := refusedStart(t, h.both, "instances are using")
			if err := h.primary.Kill(); err != nil {
				t.Fatal(err)
			}
			second.Restart()
			putKey(t, second, "after")
			wantKey(t, first, "after", "after the old primary was stopped")
		})
	}
}
