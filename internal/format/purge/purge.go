// Package purge is the stored form of a request to remove the past versions of some keys.
//
// A purge is the value of an ordinary key below Prefix. It therefore reaches every server, even through
// a leader of an earlier release, and it never expires: a node may return at any time.
//
// A purge is written after a compaction, and servers mask its versions at once. Each server then rewrites the
// affected packs, defragments, replaces its Raft log, and rewrites the copies that restores have set aside.
// Every step can be repeated, and each start checks them again. A restore, or a server that sees a failover,
// records lost purges again.
package purge

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/format/pack"
)

// The range of the keys that hold purges. It precedes all keys that begin with a slash.
const (
	Prefix    = ".keelson/purges/"
	PrefixEnd = ".keelson/purges0"
)

// Purge removes the values that keys had up to a revision, except those that were current then.
type Purge struct {
	Ranges   pack.Ranges
	Revision int64 // the store was compacted up to here before the purge was recorded
	Time     time.Time
	Recorded int64 // the revision of its key

	spared map[uint64]bool // by fingerprint
}

// stored is the JSON form of a Purge. Fields may be added, but not changed.
type stored struct {
	Ranges   [][2][]byte `json:"ranges"`
	Revision int64       `json:"revision"`
	Time     time.Time   `json:"time"`
	Spared   []byte      `json:"spared,omitempty"`
}

const fingerprintBytes = 8

func fingerprint(key string, revision int64) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(key), uint64(revision)))
	return binary.BigEndian.Uint64(sum[:])
}

// Spare exempts a current version.
func (p *Purge) Spare(key string, revision int64) {
	if p.spared == nil {
		p.spared = make(map[uint64]bool)
	}
	p.spared[fingerprint(key, revision)] = true
}

// Encode returns the key and value to store. A later purge of the same ranges replaces this one.
func (p *Purge) Encode() (key, value []byte) {
	s := stored{Revision: p.Revision, Time: p.Time.UTC()}
	for _, r := range p.Ranges {
		s.Ranges = append(s.Ranges, [2][]byte{[]byte(r.From), []byte(r.End)})
	}
	for f := range p.spared {
		s.Spared = binary.BigEndian.AppendUint64(s.Spared, f)
	}
	value, _ = json.Marshal(s) // it has only plain values
	return p.key(), value
}

func (p *Purge) key() []byte {
	return fmt.Appendf(nil, "%s%.16x", Prefix, sha256.Sum256(fmt.Appendf(nil, "%x", p.Ranges)))
}

// Decode parses a key that was written at a revision. It rejects what a client has put there, and
// a purge that was copied to a store with lower revisions.
func Decode(key, value []byte, revision int64) (p Purge, ok bool) {
	if !bytes.HasPrefix(key, []byte(Prefix)) {
		return p, false
	}
	var s stored
	if json.Unmarshal(value, &s) != nil || len(s.Ranges) == 0 || s.Revision >= revision || len(s.Spared)%fingerprintBytes != 0 {
		return p, false
	}
	p = Purge{Revision: s.Revision, Time: s.Time, Recorded: revision, spared: make(map[uint64]bool)}
	for _, r := range s.Ranges {
		p.Ranges = append(p.Ranges, pack.Range{From: string(r[0]), End: string(r[1])})
	}
	for f := range slices.Chunk(s.Spared, fingerprintBytes) {
		p.spared[binary.BigEndian.Uint64(f)] = true
	}
	return p, slices.Equal(key, p.key())
}

// List has the purges of a store, the newest last.
type List []Purge

// Covers reports whether the value that a revision wrote to a key is purged.
func (l List) Covers(key string, revision int64) bool {
	return slices.ContainsFunc(l, func(p Purge) bool {
		return revision <= p.Revision && p.Ranges.Has(key) && !p.spared[fingerprint(key, revision)]
	})
}

// Sort puts the newest last. A restore records several purges at one revision.
func (l List) Sort() {
	slices.SortFunc(l, func(a, b Purge) int {
		return cmp.Or(cmp.Compare(a.Recorded, b.Recorded), cmp.Compare(a.Revision, b.Revision))
	})
}

// Without returns copies of the purges that other data lacks.
func (l List) Without(other List) (lost List) {
	for _, p := range l {
		if !slices.ContainsFunc(other, func(o Purge) bool { return o.Revision >= p.Revision && slices.Equal(o.Ranges, p.Ranges) }) {
			p.spared = maps.Clone(p.spared)
			lost = append(lost, p)
		}
	}
	return lost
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
