package clusterspec

import (
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

// Recovery says where a cluster has left its old history, by forcing or by a restore. Its JSON form is stored and sent.
type Recovery struct {
	Time time.Time `json:"time"`
	From int64     `json:"from"` // the last revision that came from the old cluster
	To   int64     `json:"to"`   // what that was raised to

	// After keelson join --recover, a node stops no member of the old cluster if that turns out to serve.
	Lenient bool     `json:"lenient,omitempty"`
	Spared  []uint64 `json:"spared,omitempty"` // the members of that cluster
}

// Follows reports whether r is later than other. Either may be nil.
func (r *Recovery) Follows(other *Recovery) bool {
	return r != nil && (other == nil || r.Time.After(other.Time))
}

// Side is one of two clusters that have met, or the data of one.
type Side struct {
	Name     string
	Member   uint64    // the one that has answered
	History  uint64    // 0 if unknown; a restore changes it
	Revision int64     // 0 if unknown
	Recovery *Recovery // the last one, if any
}

// Left reports whether a recovery separates s from other. A cluster that shares the recovery has passed its revision,
// but so has an old one that has found the new one's writes in its backup.
func (s Side) Left(other Side) bool {
	if s.Recovery == nil {
		return false
	}
	if other.Recovery != nil {
		return !other.Recovery.Time.Equal(s.Recovery.Time) && other.Recovery.To <= s.Recovery.To
	}
	restored := s.History != 0 && other.History != 0 && s.History != other.History
	return other.Revision < s.Recovery.To || restored || slices.Contains(s.Recovery.Spared, other.Member)
}

// Writes tells people which side has which writes. The revisions alone mislead, because a recovery raises them.
func Writes(a, b Side) string {
	if b.Left(a) {
		a, b = b, a
	}
	if !a.Left(b) {
		return fmt.Sprintf("The data of %s is at %s, and that of %s at %s.", a.Name, a.revision(), b.Name, b.revision())
	}
	r := a.Recovery
	text := fmt.Sprintf("The data of %s was recovered at %s from revision %d", a.Name, r.Time.UTC().Format(time.RFC3339), r.From)
	if a.Revision >= r.To {
		text += fmt.Sprintf(", and has %s since then that %s lacks", countWrites(a.Revision-r.To), b.Name)
	}
	if b.Recovery != nil && b.Recovery.To > r.From || b.Revision <= r.From {
		return text + fmt.Sprintf(". The data of %s is at %s, and may have other writes.", b.Name, b.revision())
	}
	return text + fmt.Sprintf(". The data of %s has %s after that revision that %s lacks.", b.Name, countWrites(b.Revision-r.From), a.Name)
}

func (s Side) revision() string {
	if s.Revision == 0 {
		return "an unknown revision"
	}
	return fmt.Sprint("revision ", s.Revision)
}

func countWrites(n int64) string {
	switch {
	case n == 1:
		return "1 write"
	case n >= bump.Survivor: // the revision was raised again
		return "an unknown number of writes"
	}
	return fmt.Sprint(n, " writes")
}
