package lineage

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Store is the data that a server has loaded.
type Store struct {
	Writer  Writer
	Data    string
	Founded string // the name of the data on which this node has founded its cluster, if any
	Member  bool   // other nodes may have the same data
	Carried Record // the one in its data directory when it started
	Running bool   // it has recorded the data since it started, so a later record is not its own
	Last    Record // the one that it has stored last; its machine may have been renamed since
	Every   time.Duration

	Revision int64                 // at which it was loaded
	Recovery *clusterspec.Recovery // the last one of this node, if any
}

// Next returns the record that describes s. It has a new Seq unless it is in the catalog.
func (c Catalog) Next(s Store, now time.Time) Record {
	r := c.last(func(r Record) bool { return r.Data == s.Data && s.Writer.Is(r.Writer) })
	if s.Last.Data == s.Data {
		r = s.Last
	}
	before := c.last(func(o Record) bool { return o.Data != s.Data && s.Writer.Is(o.Writer) })
	if !before.Exists() && IsOrphanName(s.Data) { // etcd's runbook restores into a new directory
		before = c.last(func(o Record) bool { return o.Data != s.Data && s.Writer.SameMachine(o.Writer) })
	}
	// A new record shows that a copy, or a restore that never ran, is not the successor.
	overtaken := c.last(func(o Record) bool { return o.Parent == r.Series || o.Replaces == r.Series || Descends(o.Data, r.Data) }).Seq > r.Seq
	interim := c.interim(r)
	switch {
	case !r.Exists():
		r = c.first(s, now)
		r.Replaces = before.Series
	case !r.Served:
		r.Replaces = cmp.Or(before.Series, r.Replaces)
	case s.Carried.Data == s.Data && s.Carried.Seq > r.Seq: // it has moved back with all its writes
		r.Replaces, r.Since, r.Notices = s.Carried.Series, now, c.Notices(s.Carried.Series)
	case interim.Exists() && !s.Running:
		if s.Writer.sameHardware(interim.Writer) { // another machine may still serve it
			r.Replaces, r.Since = interim.Series, now
		}
		for _, n := range c.Notices(r.Series) {
			if n.Kind == notice.Rollback && !slices.ContainsFunc(c.Notices(interim.Series), n.Is) { // a restore has settled it
				r.Acknowledged = append(slices.Clip(r.Acknowledged), n.Key())
			}
		}
		away := notice.Notice{Kind: notice.Interim, Series: interim.Series, Origin: interim.Origin(), Time: interim.Since, Base: s.Revision}
		r.Notices = append(c.Notices(r.Series), away)
	case r.Every == s.Every && r.Writer.describes(s.Writer) && !overtaken && !s.Recovery.Follows(r.Recovery):
		return r
	}
	if ended := c.Newest(cmp.Or(r.Replaces, r.Parent)); now.Before(ended) { // the clock is not set yet
		r.Since = ended
	}
	if s.Recovery.Follows(r.Recovery) {
		r.Recovery = s.Recovery
	}
	r.Seq, r.Writer, r.Every, r.Served = c.NextSeq(now), s.Writer, s.Every, true
	return r
}

// interim returns the record of data that has been served in the place of r's, if there is any.
func (c Catalog) interim(r Record) Record {
	return c.last(func(o Record) bool {
		if o.Seq <= r.Seq || o.Series == r.Series || !o.Served {
			return false
		}
		replacement := o.Began == Restored && slices.Contains(c.Ancestry(o.Series), r.Series)
		return r.Writer.Is(o.Writer) || (replacement || r.Writer.sameHardware(o.Writer)) && !c.usedAfter(r.Series, o)
	})
}

// first describes data that its writer has not recorded yet.
func (c Catalog) first(s Store, now time.Time) Record {
	r := Record{Series: s.Data, Data: s.Data, Lineage: s.Data, Began: Created, Since: now}
	find := func(match func(Record) bool) Record { // among clones, this machine's
		if match(s.Carried) {
			return s.Carried
		}
		if own := c.filter(match).last(func(o Record) bool { return s.Writer.SameMachine(o.Writer) }); own.Exists() {
			return own
		}
		return c.last(match)
	}
	name := cmp.Or(s.Founded, s.Data)
	founded := find(func(o Record) bool { return o.Data == s.Founded })
	original := find(func(o Record) bool { return o.Data == s.Data && o.Seq > 0 })
	source := find(func(o Record) bool { return Descends(name, o.Data) })
	peer := original
	if !s.Member {
		peer = find(func(o Record) bool {
			return o.Data == s.Data && !s.Writer.IsDirectory() && o.Writer.Place == s.Writer.Place
		})
	}
	var parent Record
	switch {
	case peer.Exists() && !founded.Exists():
		peer.Since = now
		return peer
	case original.Exists() && !peer.Exists():
		parent, r.Began = original, Copied
		r.Series = halfName(s.Data) + s.Writer.hash()
	case founded.Exists():
		parent, r.Began = founded, Clustered
	case IsResetName(name):
		r.Began = Reset
		return r
	case IsOrphanName(name):
		r.Began = Restored
		return r
	case source.Exists():
		r.Began, r.Parent, r.Lineage = Restored, source.Series, c.Of(source.Series).Lineage
		return r
	default:
		return r
	}
	r.Parent, r.Lineage, r.Notices = parent.Series, c.Of(parent.Series).Lineage, c.Notices(parent.Series)
	return r
}
