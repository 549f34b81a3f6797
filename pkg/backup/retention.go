package backup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/wallclock"
)

// Retention says which backups are kept. The zero value keeps all of them.
type Retention struct {
	Count int           // keep this many, if > 0
	Age   time.Duration // keep those that are not older, if > 0
}

const day = 24 * time.Hour

// ParseRetention reads a number of backups, such as 7, or an age such as 30d or
// 72h. 0 keeps all.
func ParseRetention(text string) (Retention, error) {
	if n, err := strconv.Atoi(text); err == nil {
		if n < 0 {
			return Retention{}, fmt.Errorf("%w: %s is negative: 0 keeps all", ErrUsage, text)
		}
		return Retention{Count: n}, nil
	}
	if age, err := units.ParseDuration(text); err == nil && age > 0 {
		return Retention{Age: age}, nil
	}
	return Retention{}, fmt.Errorf("%w: %q: write a number of backups, such as 7, or an age, such as 30d or 72h", ErrUsage, text)
}

// leastKept is how many backups stay whatever their age: if a clock runs ahead, all of
// them look old.
const leastKept = 3

// expired returns the backups in found, which is sorted, that retention does not keep
// after newest was made. newest always stays. Backups with later revisions (ahead) belong
// to other data, or show that data was lost. Nothing else may have their content, so they
// stay while they are ahead, and do not count.
func (r Retention) expired(found []backupName, newest backupName, stamps wallclock.Stamps[backupName]) (old, ahead []backupName) {
	var others []backupName
	for _, n := range found {
		switch {
		case n.revision > newest.revision:
			ahead = append(ahead, n)
		case n != newest:
			others = append(others, n)
		}
	}
	switch {
	case r.Count > 0:
		old = others[:max(0, len(others)-(r.Count-1))]
	case r.Age > 0:
		n := 0
		for n < len(others) && stamps[others[n]].Age() > r.Age {
			n++
		}
		old = others[:min(n, max(0, len(others)-(leastKept-1)))]
	}
	return old, ahead
}

// backupName is the name of a backup, split into its parts.
type backupName struct {
	id       string
	revision int64
	at       time.Time // UTC, whole seconds
}

const (
	namePrefix = "keelson-"
	nameTime   = "20060102T150405Z"
)

var nameForm = regexp.MustCompile(`^keelson-([0-9a-f]{16})-([0-9]{1,19})-([0-9]{8}T[0-9]{6}Z)\.db$`)

func (n backupName) String() string {
	return fmt.Sprintf("%s%s-%d-%s.db", namePrefix, n.id, n.revision, n.at.Format(nameTime))
}

func (n backupName) date() time.Time { return n.at }

func parseName(name string) (n backupName, ok bool) {
	parts := nameForm.FindStringSubmatch(name)
	if parts == nil {
		return n, false
	}
	revision, err := strconv.ParseInt(parts[2], 10, 64)
	if err != nil {
		return n, false
	}
	at, err := time.Parse(nameTime, parts[3])
	n = backupName{parts[1], revision, at}
	return n, err == nil && n.String() == name // without a leading 0
}

// ParseName returns the parts of a backup's name: the ID of its data, its revision, and
// when it was made.
func ParseName(name string) (id string, revision int64, at time.Time, ok bool) {
	n, ok := parseName(name)
	return n.id, n.revision, n.at, ok
}

// parseNames returns those names that are backups of id, the oldest first. They are
// sorted by revision, since clocks may change.
func parseNames(names []string, id string) []backupName {
	var found []backupName
	for _, name := range names {
		if n, ok := parseName(name); ok && n.id == id {
			found = append(found, n)
		}
	}
	slices.SortFunc(found, func(a, b backupName) int {
		return cmp.Or(cmp.Compare(a.revision, b.revision), a.at.Compare(b.at))
	})
	return found
}
