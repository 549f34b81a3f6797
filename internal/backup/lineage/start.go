package lineage

// Presence says whether a location has data.
type Presence int

// The presences, in the order of their weight.
const (
	Absent Presence = iota
	Unknown
	Present
)

// EmptyStart is what a server without data knows.
type EmptyStart struct {
	Choice
	OwnReset  bool     // the reset of Choice was this writer's
	Elsewhere Presence // of data in the locations of Catalog.Elsewhere
	Unmounted bool     // the writer's data was on a volume, and none is there now
	LogLacks  bool     // a continuous backup is configured, and does not end with the chosen data
	OwnOnly   bool     // the operator allows no other machine's backup
	Anonymous bool     // see Writer.IsAnonymous
}

// Outcome is what a server without data does.
type Outcome int

// The outcomes.
const (
	StartEmpty Outcome = iota
	StartOver          // repeat a reset whose data is lost
	Restore
	RefuseUnmounted
	RefuseElsewhere
	RefuseSeveral
	RefuseForeign
	RefuseAnonymous
	RefuseLog
)

// Decide returns the outcome. The first matching case wins.
func (e EmptyStart) Decide() Outcome {
	switch {
	case e.Elsewhere == Present, e.Elsewhere == Unknown && e.OwnOnly:
		return RefuseElsewhere
	case !e.Exists() && !e.Reset:
		return StartEmpty
	case e.Unmounted:
		return RefuseUnmounted
	case e.OwnReset:
		return StartOver
	case len(e.Rivals) > 0:
		return RefuseSeveral
	case e.Stranger, e.Reset, e.OwnOnly && e.Relation > Presumed:
		return RefuseForeign
	case e.OwnOnly && e.Anonymous:
		return RefuseAnonymous
	case e.LogLacks:
		return RefuseLog
	}
	return Restore
}
