package protection

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
)

// All is the Count of a server that deletes no snapshot.
const All = math.MaxInt32

// These stand for a retention that is not known, and so keep everything.
const (
	unknownCount = All - 1
	unknownTime  = 100 * 365 * 24 * time.Hour
)

// Retention says how long one server keeps backups. A field is 0 if the server has no such backup or limit.
// It travels between releases as JSON.
type Retention struct {
	Count      int           `json:"snapshots,omitempty"`
	Age        time.Duration `json:"snapshot_age_ns,omitempty"`
	Every      time.Duration `json:"snapshot_every_ns,omitempty"` // the longest gap in the schedule
	Continuous time.Duration `json:"continuous_ns,omitempty"`
}

// Holding returns what a server keeps while it lacks these settings. It has lost their values, and deletes nothing.
func (r Retention) Holding(lacks []Setting) Retention {
	if slices.Contains(lacks, SnapshotRetention) {
		r.Count = unknownCount
	}
	if slices.Contains(lacks, ContinuousRetention) {
		r.Continuous = unknownTime
	}
	return r
}

// Assumed returns the retention of an older release with these settings: their defaults, or unknown ones.
func Assumed(has []Setting) (r Retention) {
	if slices.Contains(has, Snapshots) {
		r.Count = Retention{Count: 7}.Holding(has).Count
	}
	if slices.Contains(has, Continuous) {
		r.Continuous = Retention{Continuous: 168 * time.Hour}.Holding(has).Continuous
	}
	return r
}

// IsUnknown reports whether r keeps backups only because its values are not known.
func (r Retention) IsUnknown() bool { return r.Count == unknownCount || r.Continuous == unknownTime }

// Or returns a retention that keeps whatever r or o keeps.
func (r Retention) Or(o Retention) Retention {
	return Retention{max(r.Count, o.Count), max(r.Age, o.Age), max(r.Every, o.Every), max(r.Continuous, o.Continuous)}
}

// AgeFor returns how old the snapshots are that r keeps in any case, for a server with the retention own.
// If that server makes snapshots more often, the same count would reach back less far.
func (r Retention) AgeFor(own Retention) time.Duration {
	if own.Every == 0 || r.Every < own.Every+own.Every/2 { // daylight saving time stretches a gap a little
		return r.Age
	}
	count := min(int64(r.Count), math.MaxInt64/int64(r.Every))
	return max(r.Age, time.Duration(count)*r.Every)
}

// Exceeds returns the settings by which r is known to keep backups that own would delete.
func (r Retention) Exceeds(own Retention) (by []Setting) {
	deletesSnapshots := own.Count != All && (own.Count > 0 || own.Age > 0)
	switch {
	case !deletesSnapshots, r.Count == unknownCount:
	case r.Count > own.Count || r.Age > own.Age:
		by = append(by, SnapshotRetention)
	case r.AgeFor(own) > own.Age:
		by = append(by, Snapshots)
	}
	if own.Continuous > 0 && r.Continuous > own.Continuous && r.Continuous != unknownTime {
		by = append(by, ContinuousRetention)
	}
	return by
}

// Describe completes a sentence about a server with what a setting of Exceeds makes it do.
func (r Retention) Describe(s Setting) string {
	switch {
	case s == Snapshots:
		return "makes a snapshot every " + units.Span(r.Every)
	case s == ContinuousRetention:
		return "keeps the continuous backup for " + units.Span(r.Continuous)
	case r.Count == All:
		return "keeps all snapshots"
	case r.Age > 0:
		return "keeps snapshots for " + units.Span(r.Age)
	case r.Count == 1:
		return "keeps 1 snapshot"
	}
	return fmt.Sprintf("keeps %d snapshots", r.Count)
}

// Kept has the retentions of servers, by a key without spaces.
type Kept map[string]Retention

// keptFormat makes a retention look like the name of a setting, which earlier releases store and ignore. Times are in milliseconds.
const keptFormat = "keeps-%d-%d-%d-%d-%s"

func (r Retention) name(server string) string {
	return fmt.Sprintf(keptFormat, r.Count, r.Age.Milliseconds(), r.Every.Milliseconds(), r.Continuous.Milliseconds(), server)
}

func parseKept(name string) (server string, r Retention, ok bool) {
	var age, every, continuous int64
	_, err := fmt.Sscanf(name, keptFormat, &r.Count, &age, &every, &continuous, &server)
	ms := func(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
	return server, Retention{r.Count, ms(age), ms(every), ms(continuous)}, err == nil
}

// Add makes the server's retention at least r.
func (k Kept) Add(server string, r Retention) {
	if r != (Retention{}) {
		k[server] = k[server].Or(r)
	}
}

// Servers returns the keys in order.
func (k Kept) Servers() []string { return slices.Sorted(maps.Keys(k)) }
