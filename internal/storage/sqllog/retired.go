package sqllog

// Retired is a bit of the guard that marks data as handed back to kine. Setting it changes the
// guard, so the database refuses the appends of every running instance. An import clears it by
// adding it again, since hosts are compared by a guard that only grows.
//
// Invariant: no append is sent with a guard that has this bit.
const Retired = 1 << 40

// Unretired is an SQL expression for the guard after an import.
const Unretired = "fence + (fence & 1099511627776)" // Retired

func (l *Log) failIfRetired(guard int64) error {
	if guard&Retired != 0 {
		return l.Fail(errRetired)
	}
	return nil
}
