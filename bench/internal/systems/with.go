package systems

// With returns the system with additional flags.
func (s System) With(flags ...string) System {
	args := s.args
	s.args = func(p place) []string { return append(args(p), flags...) }
	return s
}
