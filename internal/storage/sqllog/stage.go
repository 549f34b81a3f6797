package sqllog

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

// A batch is built under the lock, but its values are those of the store's previous attempt. So a slow link
// sends them before the turn, and the append refers to them.

const (
	minStaged = 128 // the size from which a reference is much shorter than a value
	manyKeys  = 256 // a request that changes more is large
)

// unsent has the values of a batch that has lost to another instance, and is too large for a turn.
type unsent struct {
	values [][]byte
	large  bool
	at     time.Time
}

func (a *Append) isLarge() bool {
	return slices.ContainsFunc(a.Records, func(r eventlog.Record) bool { return r.Revision.Sub >= manyKeys })
}

// exceedsBudget reports whether a, apart from the values in staged, would take too long under the lock.
func (l *Log) exceedsBudget(a *Append, staged map[string]int) bool {
	left := l.pace.Now().Up
	if pace.Budget(a.Bytes) > left && a.isLarge() {
		return a.Hold == nil || !a.Hold.Large
	}
	for i := range a.Rows {
		if value := a.Rows[i].Value; len(value) >= minStaged && staged[string(value)] == 0 {
			left -= pace.Budget(len(value))
		}
	}
	return left < 0
}

// keepForStaging follows a failed attempt to append a.
func (l *Log) keepForStaging(a *Append) {
	u := &unsent{large: a.isLarge(), at: time.Now()}
	if !u.large && !l.exceedsBudget(a, nil) {
		return
	}
	for i := range a.Rows {
		if value := a.Rows[i].Value; len(value) >= minStaged {
			u.values = append(u.values, bytes.Clone(value))
		}
	}
	l.unsent.Store(u)
}

// stage sends the values that were kept, and returns their numbers, from 1.
func (l *Log) stage(ctx context.Context, c Conn, h *pace.Hold) (map[string]int, error) {
	u := l.unsent.Swap(nil)
	if u == nil || time.Since(u.at) > l.Timeout { // their requests have probably gone
		return nil, nil
	}
	if u.large {
		h.Silence, h.Large = largeSilence, true
	}
	began := time.Now()
	if err := c.Stage(ctx, h, u.values); err != nil {
		return nil, err
	}
	staged, sent := make(map[string]int), 0
	for i, value := range u.values {
		staged[string(value)] = i + 1
		if i < h.Staged {
			sent += len(value)
		}
	}
	l.pace.Staged(int64(sent), began)
	return staged, nil
}

// useStaged makes a refer to the values that the database has already.
func (a *Append) useStaged(staged map[string]int) {
	a.Hold.Sent = a.Bytes
	if a.Hold.Staged == 0 {
		return
	}
	a.Staged = make([]int64, len(a.Rows))
	for i := range a.Rows {
		value := a.Rows[i].Value
		if n := staged[string(value)]; n > 0 && n <= a.Hold.Staged {
			a.Staged[i] = int64(n)
			a.Hold.Sent -= int64(len(value))
		}
	}
	if a.Hold.Sent == a.Bytes { // they belong to other requests, and must not get this batch rejected
		a.Staged = nil
	}
}
