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

// OnSlowDisk returns a system on PostgreSQL for DelayDatabaseSyncs. That needs a C compiler.
func (s System) OnSlowDisk() System {
	s.slowDisk = true
	return s
}

// Copy returns the system under another name. Copies with different numbers can run at the same time.
func (s System) Copy(name string, number int) System {
	s.Name = name
	s.port += 2 * number
	return s
}
