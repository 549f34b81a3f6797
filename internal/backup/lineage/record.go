// Package lineage records where stores and their backups come from, and has the rules that rest on
// these records: which backup is a server's own, whether one is ahead of the data, what an empty server
// does, and which snapshots expire.
//
// Three IDs describe a store:
//
//	data      its name (driver.Log.Name). A restore changes it, and a copy of the disk keeps it.
//	series    the ID of its backups. It equals the name, except for a copy that runs elsewhere.
//	lineage   its first series. Restores and copies keep it, and a reset begins another.
//
// A server stores a Record in each backup location, and in its data directory. Earlier releases
// ignore the records. Their backups have none, so NewCatalog derives one from their names.
//
// Invariant: a writer's record with the highest Seq names the data that it has had last.
//
// # Limits
//
//   - A clone of all nodes of a cluster, or of a database under the same URL, keeps its series. So does a recovered
//     cluster: if the old majority returns and finds later backups, both clusters report its rollback.
//   - A moved disk cannot be told from an up-to-date clone of an offline site, which hides its original until that is back.
//   - Instances that name one database by different hosts count as copies of each other.
package lineage

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Event says how a series began.
type Event string

// The events.
const (
	Created   Event = "created" // empty, imported, or before keelson kept records
	Restored  Event = "restored"
	Copied    Event = "copied"    // moved or cloned to another machine or location
	Clustered Event = "clustered" // a cluster was founded on the data
	Reset     Event = "reset"
)

// Record says that a writer has had the data of a series. The zero value means none.
// Its JSON form is stored, so fields may be added, but not changed.
type Record struct {
	Seq     int64  `json:"seq"` // exceeds that of all records that the writer knew
	Series  string `json:"series"`
	Data    string `json:"data"`
	Lineage string `json:"lineage"`
	Writer  Writer `json:"writer"` // zero for the backups of an earlier release

	Began    Event     `json:"began"`
	Since    time.Time `json:"since"`
	Revision int64     `json:"revision,omitempty"` // that a restore or reset gave to the data
	Parent   string    `json:"parent,omitempty"`   // the series that the data came from
	Replaces string    `json:"replaces,omitempty"` // the series that the writer had before
	Served   bool      `json:"served,omitempty"`   // otherwise a restore has only prepared the data

	Recovery *clusterspec.Recovery `json:"recovery,omitempty"` // the last one of a cluster's data; its old nodes look for it

	Every time.Duration `json:"every_ns,omitempty"` // the longest gap in the schedule of snapshots

	Notices      []notice.Notice `json:"notices,omitempty"`
	Acknowledged []string        `json:"acknowledged,omitempty"` // keys of notices
}

// Exists reports whether r is not the zero value.
func (r Record) Exists() bool { return r.Series != "" }

// Origin describes the writer and the lineage to people.
func (r Record) Origin() string {
	if r.Writer.Place == "" {
		return "not recorded"
	}
	identity := r.Writer.identity()
	if r.Writer.Namespace != "" {
		identity = "namespace " + printable.Line(r.Writer.Namespace)
	}
	return fmt.Sprintf("%s (%s, lineage %s)", r.Writer, identity, printable.Line(r.Lineage))
}

// Records are sorted by Seq.
type Records []Record

// Merge returns the records of several locations.
func Merge(lists ...Records) Records {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b Record) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Series, b.Series)) })
	all = slices.DeleteFunc(all, func(r Record) bool { return !r.Exists() })
	return slices.CompactFunc(all, func(a, b Record) bool { return a.Name() == b.Name() })
}

func (rs Records) last(match func(Record) bool) Record {
	for _, r := range slices.Backward(rs) {
		if match(r) {
			return r
		}
	}
	return Record{}
}

func (rs Records) filter(keep func(Record) bool) Records {
	return slices.DeleteFunc(slices.Clone(rs), func(r Record) bool { return !keep(r) })
}

// Own returns the record of the data that w has had last.
func (rs Records) Own(w Writer) Record {
	return rs.last(func(r Record) bool { return w.Is(r.Writer) })
}

// Of returns the record that knows most about a series. In a cluster, only the founder knows the parent.
func (rs Records) Of(series string) Record {
	if r := rs.last(func(r Record) bool { return r.Series == series && r.Parent != "" }); r.Exists() {
		return r
	}
	return rs.last(func(r Record) bool { return r.Series == series })
}

// wroteAny reports whether a series has a writer that matches.
func (rs Records) wroteAny(series string, match func(Writer) bool) bool {
	return slices.ContainsFunc(rs, func(r Record) bool { return r.Series == series && match(r.Writer) })
}

// Ancestry returns a series and those that its data came from, the nearest first.
func (rs Records) Ancestry(series string) (all []string) {
	for ; series != "" && !slices.Contains(all, series); series = rs.Of(series).Parent {
		all = append(all, series)
	}
	return all
}

// MigratedFrom reports whether name is the MigratedName of a series, or of data that came from it.
func (rs Records) MigratedFrom(name, series string) bool {
	origin := rs.last(func(r Record) bool { return MigratedName(r.Data) == name })
	return slices.Contains(rs.Ancestry(origin.Series), series)
}

// Discarded reports whether the operator has given up the series old for another: by a reset of
// one of its writers, or by acknowledging that it was only an Interim.
func (rs Records) Discarded(old, series string) bool {
	interim := notice.Notice{Kind: notice.Interim, Series: old, Time: rs.last(func(r Record) bool { return r.Series == old }).Since}
	accepted := slices.Contains(rs.acknowledged(series), interim.Key())
	return accepted || slices.ContainsFunc(rs.Ancestry(series), func(ancestor string) bool {
		reset := rs.Of(ancestor)
		had := rs.last(func(r Record) bool { return r.Series == old && r.Writer.Is(reset.Writer) })
		return reset.Began == Reset && had.Exists() && had.Seq < reset.Seq
	})
}

// Notices returns the stored notices of a series that no server has acknowledged.
func (rs Records) Notices(series string) []notice.Notice {
	seen := rs.acknowledged(series)
	return slices.DeleteFunc(rs.allNotices(series), func(n notice.Notice) bool { return slices.Contains(seen, n.Key()) })
}

func (rs Records) allNotices(series string) (all []notice.Notice) {
	for _, r := range rs.filter(func(r Record) bool { return r.Series == series }) {
		for _, n := range r.Notices {
			if !slices.ContainsFunc(all, n.Is) {
				all = append(all, n)
			}
		}
	}
	return all
}

func (rs Records) acknowledged(series string) (keys []string) {
	for _, r := range rs {
		if r.Series == series {
			keys = append(keys, r.Acknowledged...)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// NextSeq returns the Seq for a new record. The clock only orders records that cannot be read now.
func (rs Records) NextSeq(now time.Time) int64 {
	if len(rs) == 0 {
		return max(now.UnixMilli(), 1)
	}
	return max(now.UnixMilli(), rs[len(rs)-1].Seq+1)
}

// RestoredName returns a name for data that is restored from the data named origin, or "" if that is
// unknown. Its first half records the origin, and the rest is random. Every datastore stores a name,
// so it links a restore to its origin even if no record can be stored.
func RestoredName(origin string) string {
	if origin == "" {
		return ""
	}
	return halfName(origin) + halfName(rand.Text())
}

// MigratedName is RestoredName for a cluster that has come back from another datastore, with all writes of origin.
func MigratedName(origin string) string {
	if origin == "" {
		return ""
	}
	return halfName(origin) + halfName("migrated")
}

// ResetName returns a name for data that starts over on purpose.
func ResetName() string { return RestoredName(string(Reset)) }

// IsResetName reports whether name is a result of ResetName.
func IsResetName(name string) bool { return Descends(name, string(Reset)) }

// unknownOrigin stands for the data of a snapshot that was saved by hand.
const unknownOrigin = "unknown"

// OrphanName returns a name for data that is restored from a snapshot of unknown origin.
func OrphanName() string { return RestoredName(unknownOrigin) }

// IsOrphanName reports whether name is a result of OrphanName.
func IsOrphanName(name string) bool { return Descends(name, unknownOrigin) }

// Descends reports whether the data with this name was restored from the data named origin.
func Descends(name, origin string) bool { return strings.HasPrefix(name, halfName(origin)) }

// halfName is a hash, so that a site that was seeded from another does not pass that origin on.
func halfName(text string) string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(text))) }
