package sqllog

import (
	"database/sql"
	"database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestQuestionSharesConnection: a login takes many round trips, so reads that follow each other closely need only one.
func TestQuestionSharesConnection(t *testing.T) {
	for name, c := range map[string]struct {
		fetched int64 // bytes
		pause   time.Duration
		logins  int
	}{
		"a question":      {1, 250 * time.Millisecond, 1},
		"a long question": {1, 400 * time.Millisecond, 2},
		"its listings":    {0, 150 * time.Millisecond, 1},
		"housekeeping":    {0, 250 * time.Millisecond, 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			logins := 0
			h := &HistoryReader{Open: func(bool) (*sql.DB, error) {
				logins++
				return sql.OpenDB(struct{ driver.Connector }{}), nil // it gets no statement
			}}
			for range 10 {
				testaid.Must(t, h.withReader(func(conn *timedConn) error {
					conn.bytes += c.fetched
					return nil
				}))
				time.Sleep(c.pause)
			}
			h.reader.take().close()
			if logins != c.logins {
				t.Errorf("%s: %d logins for 10 reads, want %d", name, logins, c.logins)
			}
		})
	}
}
