// Package purge is the stored form of a request to remove the past versions of some keys.
//
// A purge is written as an ordinary key below Prefix, so it reaches every server, even through a leader of an
// earlier release. Servers then keep it in a Ledger, which outlives the key. It never expires.
//
// A purge is written after a compaction, and servers mask its versions at once. Each server then rewrites the
// affected packs, defragments, replaces its Raft log, and rewrites the copies that restores have set aside.
// Every step can be repeated, and each start checks them again. Data that lacks a purge gets it through Renew.
//
// A purge is bound to the create revision of its key, so a mirror's copy has no effect. Package purger erases the purged versions on each
// server. Package ledger keeps the purges beside the data and the backups. The purger's reapply gathers these records, and renews those
// that the data lacks.
package purge

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// The range of the keys that hold purges. It precedes all keys that begin with a slash.
const (
	Prefix    = ".keelson/purges/"
	PrefixEnd = ".keelson/purges0"
)

// Purge removes the values that keys had up to a revision, except those that were current then.
type Purge struct {
	Ranges   pack.Ranges
	Revision int64     // the store was compacted up to here before the purge was recorded
	Time     time.Time // of the request; with Ranges, it identifies the purge
	Recorded int64     // the revision of its key
	Created  int64     // the create revision of its key, which a mirror does not copy; 0 from an earlier release

	requested int64        // the original Revision, if Limit has lowered that
	spared    fingerprints // the versions that were current at the request or at a renewal
	revived   fingerprints // those among them that have a purged value
}

// stored is the JSON form of a Purge. Fields may be added, but not changed.
type stored struct {
	Ranges    [][2][]byte `json:"ranges"`
	Revision  int64       `json:"revision"`
	Time      time.Time   `json:"time"`
	Spared    []byte      `json:"spared,omitempty"`
	Revived   []byte      `json:"revived,omitempty"`
	Requested int64       `json:"requested,omitempty"`
	Created   int64       `json:"created,omitempty"`
	Recorded  int64       `json:"recorded,omitempty"` // only outside its key
}

const fingerprintBytes = 8

func fingerprint(key string, revision int64) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(key), uint64(revision)))
	return binary.BigEndian.Uint64(sum[:])
}

// fingerprints is a set of versions.
type fingerprints map[uint64]bool

func (set fingerprints) with(key string, revision int64) fingerprints {
	if set == nil {
		set = make(fingerprints)
	}
	set[fingerprint(key, revision)] = true
	return set
}

func (set fingerprints) has(key string, revision int64) bool {
	return len(set) > 0 && set[fingerprint(key, revision)]
}

func (set fingerprints) encode() (data []byte) {
	for _, f := range slices.Sorted(maps.Keys(set)) {
		data = binary.BigEndian.AppendUint64(data, f)
	}
	return data
}

func decodeFingerprints(data []byte) fingerprints {
	set := make(fingerprints)
	for f := range slices.Chunk(data, fingerprintBytes) {
		set[binary.BigEndian.Uint64(f)] = true
	}
	return set
}

// Spare exempts a current version.
func (p *Purge) Spare(key string, revision int64) { p.spared = p.spared.with(key, revision) }

// MarshalJSON implements json.Marshaler. Equal purges have equal results.
func (p *Purge) MarshalJSON() ([]byte, error) {
	s := stored{
		Revision: p.Revision, Time: p.Time.UTC(), Spared: p.spared.encode(), Revived: p.revived.encode(),
		Requested: p.requested, Created: p.Created, Recorded: p.Recorded,
	}
	for _, r := range p.Ranges {
		s.Ranges = append(s.Ranges, [2][]byte{[]byte(r.From), []byte(r.End)})
	}
	return json.Marshal(s)
}

// ErrDamaged means that a stored purge cannot be decoded.
var ErrDamaged = errors.New("this record of a purge is damaged")

// UnmarshalJSON implements json.Unmarshaler.
func (p *Purge) UnmarshalJSON(text []byte) error {
	var s stored
	if json.Unmarshal(text, &s) != nil || len(s.Ranges) == 0 || len(s.Spared)%fingerprintBytes != 0 || len(s.Revived)%fingerprintBytes != 0 {
		return ErrDamaged
	}
	*p = Purge{
		Revision: s.Revision, Time: s.Time, Recorded: s.Recorded, Created: s.Created,
		requested: s.Requested, spared: decodeFingerprints(s.Spared), revived: decodeFingerprints(s.Revived),
	}
	for _, r := range s.Ranges {
		p.Ranges = append(p.Ranges, pack.Range{From: string(r[0]), End: string(r[1])})
	}
	return nil
}

// Encode returns the key and value to store. A later purge of the same ranges replaces this one.
func (p *Purge) Encode() (key, value []byte) {
	unrecorded := *p
	unrecorded.Recorded = 0
	value, _ = unrecorded.MarshalJSON() // it has only plain values
	return p.Key(), value
}

// ID identifies a purge across renewals.
func (p *Purge) ID() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(p.Key(), p.Time.UnixMilli())))
}

// Supersedes reports whether p has the keys of the purge with this ID and time, and is no older.
func (p *Purge) Supersedes(id string, requested time.Time) bool {
	earlier := Purge{Ranges: p.Ranges, Time: requested}
	return earlier.ID() == id && !p.Time.Before(requested)
}

// Key returns the key that holds p.
func (p *Purge) Key() []byte {
	return fmt.Appendf(nil, "%s%.16x", Prefix, sha256.Sum256(fmt.Appendf(nil, "%x", p.Ranges)))
}

// Decode parses a key with these create and mod revisions. It rejects a record that was written for other
// revisions, such as a mirror's copy. It authenticates nothing: whoever may write below Prefix can record a purge.
func Decode(key, value []byte, created, revision int64) (p Purge, ok bool) {
	if !bytes.HasPrefix(key, []byte(Prefix)) || p.UnmarshalJSON(value) != nil {
		return p, false
	}
	p.Recorded = revision
	copied := p.Created != 0 && p.Created != created
	return p, !copied && p.Revision < revision && slices.Equal(key, p.Key())
}

// List has the purges of a store, the newest last.
type List []Purge

// Covers reports whether the value that a revision wrote to a key is purged.
func (l List) Covers(key string, revision int64) bool {
	return slices.ContainsFunc(l, func(p Purge) bool {
		return revision <= p.Revision && p.Ranges.Has(key) && !p.spared.has(key, revision)
	})
}

// Sort puts the newest last. A restore records several purges at one revision.
func (l List) Sort() {
	slices.SortFunc(l, func(a, b Purge) int {
		return cmp.Or(cmp.Compare(a.Recorded, b.Recorded), cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
	})
}

// Without returns the purges that other data lacks. Of several with the same ranges, it keeps the one that covers most.
func (l List) Without(other List) (lost List) {
	widestFirst := func(a, b Purge) int { return cmp.Or(cmp.Compare(b.reach(), a.reach()), b.Time.Compare(a.Time)) }
	for _, p := range slices.SortedStableFunc(slices.Values(l), widestFirst) {
		sameKeys := func(o Purge) bool { return slices.Equal(o.Ranges, p.Ranges) }
		replaces := func(o Purge) bool { // a restore can set the revision back, and a reboot the clock
			later := o.Revision >= p.reach() || !o.Time.Before(p.Time)
			return later && sameKeys(o)
		}
		if !slices.ContainsFunc(other, replaces) && !slices.ContainsFunc(lost, sameKeys) {
			lost = append(lost, p)
		}
	}
	lost.Sort()
	return lost
}

// Within returns the purges of some keys, cut down to those keys.
func (l List) Within(keys pack.Ranges) (cut List) {
	for _, p := range l {
		var common []pack.Range
		for _, a := range p.Ranges {
			for _, b := range keys {
				common = append(common, pack.Range{From: max(a.From, b.From), End: min(cmp.Or(a.End, b.End), cmp.Or(b.End, a.End))})
			}
		}
		p.Ranges = pack.Union(common)
		if len(p.Ranges) > 0 {
			cut = append(cut, p)
		}
	}
	return cut
}

// Ranges returns the keys of all purges.
func (l List) Ranges() pack.Ranges {
	var all []pack.Range
	for _, p := range l {
		all = append(all, p.Ranges...)
	}
	return pack.Union(all)
}

// Newest returns the last purge, or the zero value.
func (l List) Newest() Purge {
	if len(l) == 0 {
		return Purge{}
	}
	return l[len(l)-1]
}

// LastRequested returns the purge with the latest Time, or the zero value. Newest may be an older one that was renewed.
func (l List) LastRequested() Purge {
	if len(l) == 0 {
		return Purge{}
	}
	return slices.MaxFunc(l, func(a, b Purge) int { return a.Time.Compare(b.Time) })
}
