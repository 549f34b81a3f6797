package mysql

import (
	"context"
	"database/sql/driver"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/storage/heartbeat"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// holdHead locks the head without changing it, and has no result. InnoDB grants the lock in
// order of arrival.
const holdHead = "UPDATE keelson_log SET fence = fence WHERE seq = 0"

func limitSilence(idle, unread time.Duration) string {
	return setWaitTimeout(idle) + ", SESSION net_write_timeout = " + seconds(unread)
}

// restoreSilence returns to silenceLimits.
func restoreSilence() string { return limitSilence(heartbeat.Limit(), heartbeat.ReaderLimit()) }

// pipelines reports whether statements may share a round trip. Galera aborts transactions at
// any moment, and reports that with the next command.
func (c conn) pipelines() bool { return !serverOf(c.my).galera }

func (c conn) BeginTurn(ctx context.Context, t *sharedlog.Tail, silence time.Duration) (*sharedlog.Page, bool, error) {
	begin := []string{"START TRANSACTION", limitSilence(silence, silence), holdHead}
	if c.pipelines() && t.After == t.Past.Given.Position { // else the first seq must be looked up under the lock
		return c.tail(ctx, t, strings.Join(append(begin, selectTail), "; "))
	}
	if err := c.execAll(ctx, begin...); err != nil {
		return nil, false, err
	}
	return c.Tail(ctx, t)
}

func (c conn) AbortTurn(ctx context.Context) {
	if c.execAll(ctx, "ROLLBACK", restoreSilence()) != nil {
		_ = c.my.Raw(func(any) error { return driver.ErrBadConn })
	}
}
