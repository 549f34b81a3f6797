package run

import (
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
)

// schedule knows the progress of a run, and fits the rest into its budget.
type schedule struct {
	began  time.Time
	budget time.Duration // 0: none
	done   time.Duration // estimated time of what has run
	left   time.Duration // estimated time of the rest
}

// pace is the ratio of the real time to the estimate so far.
func (s *schedule) pace() float64 {
	// At the start, the ratio is not reliable yet.
	const few = time.Minute
	return float64(time.Since(s.began)+few) / float64(s.done+few)
}

// remaining returns the expected time for the rest.
func (s *schedule) remaining() time.Duration {
	return time.Duration(float64(s.left) * s.pace())
}

// fit returns how many of a workload's rounds fit into the budget; 0 if it is used up.
func (s *schedule) fit(rounds int) int {
	if s.budget == 0 {
		return rounds
	}
	have, need := s.budget-time.Since(s.began), s.remaining()
	switch {
	case have <= 0:
		return 0
	case have >= need:
		return rounds
	default:
		return max(1, int(float64(rounds)*float64(have)/float64(need)))
	}
}

// finished records the end of a workload that was estimated to take d.
func (s *schedule) finished(d time.Duration) {
	s.done += d
	s.left -= d
}

// estimate returns the expected time of a workload without loading its data.
func (r *Runner) estimate(spec workload.Spec) time.Duration {
	const perStart, perSession, perKey = 1.2, 1.4, 5e-6 // seconds
	rounds, window := r.times(spec)
	n := 0
	for _, system := range r.Systems {
		if takesPart(system, spec) && !r.tooLarge(system, spec.Data) {
			n++
		}
	}
	turns, starts := rounds*n, 0
	switch {
	case spec.Parallel:
		turns = 1
	case spec.Restart:
		starts = turns
	case !spec.Shared:
		starts = n
	}
	start := perStart + float64(spec.Data.Keys+spec.Data.Revisions)*perKey
	seconds := float64(turns)*(window+settle+spec.Beyond).Seconds() + float64(n)*perSession + float64(starts)*start
	return time.Duration(seconds * float64(time.Second))
}

// times returns the number of rounds of a workload and the length of its windows.
func (r *Runner) times(spec workload.Spec) (rounds int, window time.Duration) {
	rounds, window = r.Rounds, r.Window
	if spec.Rounds > 0 {
		rounds = min(rounds, spec.Rounds)
	}
	if spec.Scale > 0 {
		window = time.Duration(float64(window) * spec.Scale)
	}
	switch {
	case spec.Idle:
		window = r.Idle
	case spec.Parallel:
		window = r.Edge
	}
	return rounds, window
}

// takesPart returns whether the workload runs on the system.
func takesPart(system systems.System, spec workload.Spec) bool {
	return system.Measures(spec.Name) && (system.Nodes > 0 || !spec.Nodes)
}

// tooLarge returns whether the system is not measured with this much data.
func (r *Runner) tooLarge(system systems.System, data workload.Data) bool {
	return !r.Patient && system.Most > 0 && data.Keys+data.Revisions > system.Most
}
