// Package inventory reads the names in a backup location, and applies the rules that need no more than
// these names: whether it has data, whether that is encrypted, and whether a
// server has lost the data in it. It does no I/O. Package continuous reads the names of its own objects.
//
//	keelson-<id>-<revision>-<time>.db                a scheduled snapshot of the data <id>
//	.keelson-<id>-<revision>-<time>.db.unconfirmed   one of new data, beside the snapshots of lost data
//	.keelson-<id>.owner-<hash>                       marker: this server has had the data <id>
//	.keelson-<id>.follows-<snapshot>                 marker: <id> began empty when <snapshot> was the newest
//	.keelson-<id>.drill-<time>                       marker: that snapshot is of a restore drill
//	.keelson-<id>.was-<name>                         marker: the cluster <id> was founded on the data <name>
//	.keelson-<id>.origin-<seq>-<hash>                a record of package lineage
//	.keelson-<id>.running                            see Beacon
//
// The name of an encrypted snapshot also ends in .age.
package inventory

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
)

// The parts of names.
const (
	Prefix            = "keelson-"
	HiddenPrefix      = "." + Prefix
	UnconfirmedSuffix = ".unconfirmed"
	timeFormat        = "20060102T150405Z"
)

// EmptyRevision is the revision of a store without writes.
const EmptyRevision = 1

// Snapshot is the name of a scheduled snapshot, split into its parts. The zero value means none.
type Snapshot struct {
	ID       string
	Revision int64
	Time     time.Time // UTC, whole seconds
}

func (s Snapshot) String() string {
	return fmt.Sprintf("%s%s-%d-%s.db", Prefix, s.ID, s.Revision, s.Time.Format(timeFormat))
}

// Unconfirmed returns a name that nothing takes for a backup.
func (s Snapshot) Unconfirmed() string { return "." + s.String() + UnconfirmedSuffix }

// ByRevision orders snapshots from old to new. Unlike the time, the revision survives a change of the clock.
func ByRevision(a, b Snapshot) int {
	return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
}

func byTime(a, b Snapshot) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Revision, b.Revision))
}

var nameForm = regexp.MustCompile(`^keelson-([0-9a-f]{16})-([0-9]{1,19})-([0-9]{8}T[0-9]{6}Z)\.db$`)

// ParseName is the inverse of String.
func ParseName(name string) (n Snapshot, ok bool) {
	parts := nameForm.FindStringSubmatch(name)
	if parts == nil {
		return n, false
	}
	revision, err := strconv.ParseInt(parts[2], 10, 64)
	if err != nil {
		return n, false
	}
	at, err := time.Parse(timeFormat, parts[3])
	n = Snapshot{parts[1], revision, at}
	return n, err == nil && n.String() == name // without a leading 0
}

// ParseFile is ParseName for the path or URL of a snapshot that may be encrypted.
func ParseFile(file string) (Snapshot, bool) {
	return ParseName(strings.TrimSuffix(path.Base(file), agekey.Suffix))
}

// Inventory is what a location holds, apart from a continuous backup.
type Inventory struct {
	Snapshots []Snapshot // the confirmed ones, sorted ByRevision

	// Encrypted is set by a snapshot with any ID, since a replacement machine has a new one, and of any
	// age, or a single unencrypted upload would end the protection.
	Encrypted bool

	files       map[Snapshot]string
	unconfirmed []Snapshot
	markers     []string
}

// Parse takes the inventory of a listing.
func Parse(names iter.Seq[string]) Inventory {
	inv := Inventory{files: make(map[Snapshot]string)}
	for file := range names {
		name, encrypted := strings.CutSuffix(file, agekey.Suffix)
		name, hidden := strings.CutPrefix(name, ".")
		name, unconfirmed := strings.CutSuffix(name, UnconfirmedSuffix)
		if !strings.HasPrefix(name, Prefix) {
			continue
		}
		inv.Encrypted = inv.Encrypted || encrypted
		switch s, ok := ParseName(name); {
		case ok && hidden && unconfirmed:
			inv.unconfirmed = append(inv.unconfirmed, s)
		case hidden:
			inv.markers = append(inv.markers, file)
		case ok && !unconfirmed:
			inv.files[s] = file
		}
	}
	inv.Snapshots = slices.SortedFunc(maps.Keys(inv.files), ByRevision)
	return inv
}

// File returns the stored name of one of the Snapshots.
func (inv Inventory) File(s Snapshot) string { return inv.files[s] }

// HasData reports whether a confirmed snapshot has any write.
func (inv Inventory) HasData() bool { return len(inv.WithData()) > 0 }

// WithData returns the Snapshots that are not empty, by ID.
func (inv Inventory) WithData() map[string][]Snapshot {
	byID := make(map[string][]Snapshot)
	for _, s := range inv.Snapshots {
		if s.Revision > EmptyRevision {
			byID[s.ID] = append(byID[s.ID], s)
		}
	}
	return byID
}

// Until leaves out the Snapshots from after at, unless that is zero.
func (inv Inventory) Until(at time.Time) Inventory {
	inv.Snapshots = slices.DeleteFunc(slices.Clone(inv.Snapshots), func(s Snapshot) bool { return !at.IsZero() && s.Time.After(at) })
	return inv
}

// Newest returns the snapshot with the highest revision. If there is a rival, only the operator can
// choose: it has another ID, or was made later and so belongs to another history of the same data.
func (inv Inventory) Newest() (newest, rival Snapshot) {
	if len(inv.Snapshots) == 0 {
		return newest, rival
	}
	newest = inv.Snapshots[len(inv.Snapshots)-1]
	if i := slices.IndexFunc(inv.Snapshots, func(s Snapshot) bool { return s.ID != newest.ID }); i >= 0 {
		return newest, inv.Snapshots[i]
	}
	if latest := slices.MaxFunc(inv.Snapshots, byTime); latest.Revision < newest.Revision {
		rival = latest
	}
	return newest, rival
}

// NewerThan returns the file of the best snapshot that exceeds both a revision and a time, or "".
func (inv Inventory) NewerThan(revision int64, at time.Time) string {
	for _, s := range slices.Backward(inv.Snapshots) {
		if s.Revision > revision && s.Time.After(at) && !inv.IsDrill(s) {
			return inv.File(s)
		}
	}
	return ""
}
