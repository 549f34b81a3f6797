// Package wallclock measures ages although the clock may be wrong. A board without a battery boots
// in 1970 or on some past day, and NTP steps its clock later. Callers pass the wall clock as now.
package wallclock

import "time"

// Earliest precedes every release. A clock that shows an earlier time has not been set.
var Earliest = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// minStep is the smallest change of the clock that counts as a step.
const minStep = time.Minute

// Stamp is a moment on both the wall clock and the monotonic clock.
type Stamp struct{ wall, steady time.Time }

// Mark returns the present moment.
func Mark(now time.Time) Stamp { return Stamp{now.Round(0), time.Now()} }

// Age returns the time since s, which no step affects.
func (s Stamp) Age() time.Duration { return time.Since(s.steady) }

// Stepped reports whether the clock has been stepped since s, or the machine has slept.
func (s Stamp) Stepped(now time.Time) bool { return (now.Sub(s.wall) - s.Age()).Abs() >= minStep }

// Time returns the date of s according to the clock as it is set now.
func (s Stamp) Time(now time.Time) time.Time {
	if s.Stepped(now) {
		return now.Add(-s.Age())
	}
	return s.wall
}

// Stamps dates stored objects. An object's date is judged once, and it then ages by the monotonic
// clock. It is judged again only if a clock that was ahead has made it too old.
type Stamps[K comparable] map[K]Stamp

// Update returns the stamps of objects, which are in the order of their creation. In doubt an object
// counts as younger, so that nothing expires early.
func (known Stamps[K]) Update(objects []K, date func(K) time.Time, now time.Time) Stamps[K] {
	dates := make([]time.Time, len(objects), len(objects)+1)
	for i, o := range objects {
		dates[i] = date(o)
	}
	stamps := make(Stamps[K], len(objects))
	for i, age := range ages(append(dates, now))[:len(objects)] {
		s, ok := known[objects[i]]
		if wasAhead := !dates[i].After(now) && now.Sub(dates[i]) < s.Age()-minStep; !ok || wasAhead {
			s = Stamp{dates[i], time.Now().Add(-age)}
		}
		stamps[objects[i]] = s
	}
	return stamps
}

// trust is what a date says about the clock that it came from.
type trust int

const (
	plausible trust = iota
	behind          // an earlier object has a later date
	unset
)

// ages returns how long before the last of these consecutive moments each one was, at least.
// Of a wrong clock, only the intervals between its own dates count.
func ages(dates []time.Time) []time.Duration {
	clocks, latest := make([]trust, len(dates)), Earliest
	for i, date := range dates {
		switch {
		case date.Before(Earliest):
			clocks[i] = unset
		case date.Before(latest):
			clocks[i] = behind
		default:
			latest = date
		}
	}
	ages, last := make([]time.Duration, len(dates)), len(dates)-1
	for i := last - 1; i >= 0; i-- {
		switch ages[i] = ages[i+1]; {
		case clocks[i] == plausible && !dates[i].After(dates[last]):
			ages[i] = dates[last].Sub(dates[i])
		case clocks[i] != plausible && clocks[i] == clocks[i+1]:
			ages[i] += max(dates[i+1].Sub(dates[i]), 0)
		}
	}
	for i := range last { // two wrong clocks may have looked like one
		ages[i+1] = min(ages[i+1], ages[i])
	}
	return ages
}
