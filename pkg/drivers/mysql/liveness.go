package mysql

import (
	"context"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/storage/heartbeat"
)

// silenceLimits let the server end the session of a dead client: between statements, in the
// middle of one, and while it sends a result. MySQL has no timeout for idle transactions
// only, and MariaDB's would not free named locks.
func silenceLimits() []variable {
	return []variable{
		{name: "wait_timeout", value: seconds(heartbeat.Limit())},
		{name: "net_read_timeout", value: seconds(heartbeat.Limit())},
		{name: "net_write_timeout", value: seconds(heartbeat.ReaderLimit())},
	}
}

func setWaitTimeout(limit time.Duration) string {
	return "SET SESSION wait_timeout = " + seconds(limit)
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }

// EndDeadSessions has nothing to do: see silenceLimits.
func (pool) EndDeadSessions(context.Context) ([]int64, error) { return nil, nil }
