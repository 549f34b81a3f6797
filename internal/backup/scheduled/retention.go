package scheduled

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/storage/objstore"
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
			return Retention{}, fmt.Errorf("%w: %s is negative: 0 keeps all", objstore.ErrUsage, text)
		}
		return Retention{Count: n}, nil
	}
	if age, err := units.ParseDuration(text); err == nil && age > 0 {
		return Retention{Age: age}, nil
	}
	return Retention{}, fmt.Errorf("%w: %q: write a number of backups, such as 7, or an age, such as 30d or 72h", objstore.ErrUsage, text)
}

// leastKept is how many backups stay whatever their age: if a clock runs ahead, all of
// them look old.
const leastKept = 3

// expired returns the backups in found, which is sorted, that retention does not keep
// after newest was made. newest always stays. Backups with later revisions (ahead) belong
// to other data, or show that data was lost. Nothing else may have their content, so they
// stay while they are ahead, and do not count.
func (r Retention) expired(found []inventory.Snapshot, newest inventory.Snapshot, stamps wallclock.Stamps[inventory.Snapshot]) (old, ahead []inventory.Snapshot) {
	var others []inventory.Snapshot
	for _, n := range found {
		switch {
		case n.Revision > newest.Revision:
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

func dateOf(s inventory.Snapshot) time.Time { return s.Time }

// ParseName returns the parts of a backup's name: the ID of its data, its revision, and
// when it was made.
func ParseName(name string) (id string, revision int64, at time.Time, ok bool) {
	n, ok := inventory.ParseName(name)
	return n.ID, n.Revision, n.Time, ok
}

// parseNames returns those names that are backups of id, the oldest first.
func parseNames(names []string, id string) []inventory.Snapshot {
	var found []inventory.Snapshot
	for _, name := range names {
		if n, ok := inventory.ParseName(name); ok && n.ID == id {
			found = append(found, n)
		}
	}
	slices.SortFunc(found, inventory.ByRevision)
	return found
}
