package systems

import "time"

// With returns the system with additional flags.
func (s System) With(flags ...string) System {
	args := s.args
	s.args = func(p place) []string { return append(args(p), flags...) }
	return s
}

// Sharing returns the system as several instances whose database is one round trip of delay away.
func (s System) Sharing(instances int, delay time.Duration) System {
	s.instances, s.delay = instances, delay
	return s
}

// Apart returns a cluster whose nodes are one round trip apart, and whose syncs take longer. That needs strace.
func (s System) Apart(roundTrip, syncDelay time.Duration) System {
	s.delay, s.syncDelay = roundTrip, syncDelay
	return s
}
