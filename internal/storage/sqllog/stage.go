package sqllog

import (
	"bytes"
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// A batch is built under the lock, but its values are those of the store's previous attempt. So a slow link
// sends them before the turn, and the append refers to them.

// minStaged is the size from which a reference is much shorter than a value.
const minStaged = 128

// unsent has the values of a batch that has lost to another instance, and is too large for a turn.
type unsent struct {
	values [][]byte
	at     time.Time
}

// exceedsBudget reports whether the values of a, apart from those in staged, would take too long under the lock.
func (l *Log) exceedsBudget(a *Append, staged map[string]int) bool {
	left := l.currentPace().up
	for i := range a.Rows {
		if value := a.Rows[i].Value; len(value) >= minStaged && staged[string(value)] == 0 {
			left -= budget(len(value))
		}
	}
	return left < 0
}

// keepForStaging follows a failed attempt to append a.
func (l *Log) keepForStaging(a *Append) {
	if !l.exceedsBudget(a, nil) {
		return
	}
	u := &unsent{at: time.Now()}
	for i := range a.Rows {
		if value := a.Rows[i].Value; len(value) >= minStaged {
			u.values = append(u.values, bytes.Clone(value))
		}
	}
	l.unsent.Store(u)
}

// stage sends the values that were kept, and returns their numbers, from 1.
func (l *Log) stage(ctx context.Context, c Conn, h *Hold) (map[string]int, error) {
	u := l.unsent.Swap(nil)
	if u == nil || time.Since(u.at) > l.Timeout { // their requests have timed out
		return nil, nil
	}
	l.staging.Store(true)
	defer l.staging.Store(false)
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
	l.noteTransfer(int64(sent), 0, began)
	if time.Since(began) > TurnSilence {
		l.noteSlow()
	}
	return staged, nil
}

// useStaged makes a refer to the values that the database has already.
func (a *Append) useStaged(staged map[string]int) {
	a.Hold.sent = a.Bytes
	if a.Hold.Staged == 0 {
		return
	}
	a.Staged = make([]int64, len(a.Rows))
	for i := range a.Rows {
		value := a.Rows[i].Value
		if n := staged[string(value)]; n > 0 && n <= a.Hold.Staged {
			a.Staged[i] = int64(n)
			a.Hold.sent -= int64(len(value))
		}
	}
	if a.Hold.sent == a.Bytes { // they belong to other requests, and must not get this batch rejected
		a.Staged = nil
	}
}

// awaitLull precedes a plain append. A slow upload wins only if nobody else writes meanwhile, so it is worth
// a moment to find out.
func (l *Log) awaitLull(ctx context.Context, a *Append) error {
	if !l.Others.Load() || !l.exceedsBudget(a, nil) {
		return nil
	}
	for pause := time.Millisecond; pause < transferTime; pause *= 6 {
		jobs.Sleep(ctx, pause)
		h, err := l.queryHead(ctx)
		if err != nil {
			return err
		}
		if h.Position != a.Base.Position {
			return Stale(h.Position, a.Base.Position)
		}
	}
	return nil
}
