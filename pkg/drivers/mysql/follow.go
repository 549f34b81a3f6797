package mysql

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// These are the pauses between two queries for the head. The database notifies nobody of
// writes. A query costs the server 34 µs of a processor.
const (
	pollAlone  = time.Second // no other instance is known
	pollOthers = 25 * time.Millisecond
	pollBusy   = 5 * time.Millisecond // others have written within busyPeriod
	busyPeriod = time.Second
)

// Follow calls notify with the position of the head whenever another instance may have
// moved it, until ctx ends or the log fails. Without it the log does not notice what
// others write. notify must not block.
func (l *Log) Follow(ctx context.Context, notify func(eventlog.Position)) error {
	var busy time.Time // when the newest batch of another instance was found
	return l.core.Poll(ctx, notify, func(head eventlog.Position) time.Duration {
		if head > l.core.Seen().Given.Position {
			busy = time.Now()
		}
		switch {
		case time.Since(busy) < busyPeriod:
			return pollBusy
		case l.core.Others.Load():
			return pollOthers
		}
		return pollAlone
	})
}
