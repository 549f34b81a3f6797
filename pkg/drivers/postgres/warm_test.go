package postgres

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// answers counts the round trips in a protocol trace.
type answers struct{ atomic.Int64 }

func (a *answers) Write(line []byte) (int, error) {
	a.Add(int64(strings.Count(string(line), "ReadyForQuery")))
	return len(line), nil
}

// TestWarmConnection counts the round trips of a write after each event. The log is not loaded, so it does no periodic work.
func TestWarmConnection(t *testing.T) {
	t.Parallel()
	const replaced = 0 // the write is on another connection
	db, ctx := pgtest.ForTest(t), t.Context()
	var l *Log
	kept := func() *session { return sessionOf(l.pool.kept.Conn()) }
	pause := func() { kept().used = time.Now().Add(-time.Minute) }
	expire := func() { kept().check.ExpireWithin(time.Hour) }
	warm := func() { l.pool.keepWarm(ctx) }
	for name, c := range map[string]struct {
		events []func()
		trips  int64
	}{
		"nothing":          {nil, 1},
		"pause":            {[]func(){pause}, 2},
		"check":            {[]func(){expire}, 2},
		"pause-and-check":  {[]func(){pause, expire}, 2},
		"warm-after-pause": {[]func(){pause, warm}, 1},
		"warm-after-check": {[]func(){pause, expire, warm}, 1},
		"long-idle":        {[]func(){pause, func() { l.pool.committed = time.Time{} }, warm}, 2},
		"cut":              {[]func(){pause, func() { _ = l.pool.kept.Conn().PgConn().Conn().Close() }}, replaced},
		"reset":            {[]func(){func() { l.pool.Reset() }}, replaced},
		"pooler":           {[]func(){func() { l.set.proxied.Store(true) }}, replaced},
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			l, err = Open(ctx, Options{URL: db.URL("postgres", "schema="+name), Timeout: time.Minute, Logger: sharedtest.Quiet()})
			testaid.Must(t, err)
			defer l.Close()
			var head eventlog.Head
			testaid.Eventually(t, "the write takes the expected round trips", func() bool { // a busy machine adds real pauses
				sharedtest.AppendPut(t, l, &head, "a")
				var trips answers
				l.pool.kept.Conn().PgConn().Frontend().Trace(&trips, pgproto3.TracerOptions{})
				for _, event := range c.events {
					event()
				}
				trips.Store(0)
				sharedtest.AppendPut(t, l, &head, "a")
				return trips.Load() == c.trips
			})
		})
	}
	t.Run("lifetime", func(t *testing.T) {
		l, err := Open(ctx, Options{URL: db.URL("postgres", "pool_max_conn_lifetime=300ms"), Timeout: time.Minute, Logger: sharedtest.Quiet()})
		testaid.Must(t, err)
		defer l.Close()
		var head eventlog.Head
		sharedtest.AppendPut(t, l, &head, "a")
		opened := l.Stats().Opened
		testaid.Eventually(t, "the connection is replaced", func() bool {
			sharedtest.AppendPut(t, l, &head, "a")
			return l.Stats().Opened > opened && l.Stats().Used == 0
		})
	})
}

func TestTimeoutNamesStep(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer silent.Close()
	address := silent.Addr().String()
	testaid.Eventually(t, "the error names the login", func() bool { // a busy machine may not get that far
		_, err := Open(t.Context(), Options{URL: "postgres://user@" + address + "/db", Timeout: 100 * time.Millisecond, Logger: sharedtest.Quiet()})
		return strings.Contains(err.Error(), "logging in at "+address)
	})
}
