package continuous

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
)

const (
	// maxCopyGap is the most seconds between two full copies of a running server with a steady clock.
	maxCopyGap = int64((fullInterval + time.Hour) / time.Second)

	// clockWindow is how many seconds around a selected time are always searched for a clock that
	// was set back.
	clockWindow = 60 * 60

	// maxHarmlessSkew is the most seconds of skew that only cause a warning. Servers that share a
	// database may always differ by a few.
	maxHarmlessSkew = 60
)

// ages returns the seconds by which each full copy has aged, and 0 if its time is known to be wrong.
// A long gap is an outage or a jump of the clock, so it counts as a day, and only once a later
// interval has confirmed the new time.
func (l listing) ages(now time.Time) map[fullCopy]int64 {
	ages, later, age, counted := make(map[fullCopy]int64), now.Unix(), int64(0), 0
	for _, t := range slices.Backward(l.timelines) {
		for _, c := range slices.Backward(t.fulls) {
			if c.time > later || slices.Contains(t.backdated, c) {
				continue
			}
			if gap := later - c.time; gap <= maxCopyGap || counted >= 2 {
				age += min(gap, maxCopyGap)
			}
			ages[c], later = age, c.time
			counted++
		}
	}
	return ages
}

// checkClock is for a replay that has stopped at a record from after the selected time. If that
// record was shipped at an earlier time than its own, the clock was wrong on one of the occasions,
// and only the operator can know on which.
func (s *Source) checkClock(ctx context.Context, b *Backup, t *objects) error {
	at, stop, last := s.query.At.Unix(), s.stopTime, s.Time.Unix()
	earliest, other := stop, s.state.Revision
	err := b.chain(ctx, t, s.id, s.stopPosition-1, func(_ string, f frame) error {
		switch {
		case f.Time > max(at+clockWindow, stop+(stop-last)): // the clock was ahead by stop-last at most
			return errReached
		case f.Time < min(last, at-clockWindow): // this clock was behind
		case f.Time <= at:
			other = max(other, f.Revision)
			fallthrough
		default:
			earliest = min(earliest, f.Time)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errReached) && !errors.Is(err, errDamaged) { // the state does not need these objects
		return err
	}
	problem := fmt.Sprintf("a server's clock was wrong by at least %s around that time", time.Duration(stop-earliest)*time.Second)
	switch {
	case other > s.state.Revision && stop-earliest > maxHarmlessSkew:
		return advice.Hint(fmt.Errorf("%s, so two states fit", problem), hintClock, other, s.state.Revision)
	case earliest < stop:
		s.Warnings = append(s.Warnings, fmt.Sprintf("%s, so changes after revision %d may have been made before it", problem, s.state.Revision))
	}
	return nil
}
