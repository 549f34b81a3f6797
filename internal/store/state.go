package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/cowtree"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// state is everything that the log says, except for the values. It depends only on the
// records applied so far. Its trees are copy-on-write, so a copy of the struct is a
// snapshot.
//
// Invariant: a published state never changes. Changes are made on a copy from edit, and
// only by apply and trim.
type state struct {
	position  eventlog.Position // of the newest batch
	seq       int64             // of the newest record
	revision  int64             // current main revision
	compacted int64             // compact revision; -1 before the first compaction
	time      int64             // of the newest put or delete that has one

	keys        cowtree.Tree[*entry]
	leases      cowtree.Tree[grant]
	leaseCounts cowtree.Tree[leaseCount] // number of leases by owner
	attached    cowtree.Tree[attachment]
	alarms      []alarm // replaced as a whole, never changed in place
	auth        auth.State
	checkpoint  checkpoint

	liveBytes  int64  // the cost of the current versions
	liveSum    uint64 // the sum of their hashes
	compactSeq int64  // seq of the newest KindCompact record; 0 if none
	garbage    garbage
}

func newState() state { return state{revision: 1, compacted: -1} }

// edit returns a copy of st for changing. st itself stays as it is.
func (st *state) edit() state {
	c := *st
	c.keys = st.keys.Edit()
	c.leases = st.leases.Edit()
	c.leaseCounts = st.leaseCounts.Edit()
	c.attached = st.attached.Edit()
	return c
}

// version is one revision of a key.
type version struct {
	main    int64
	seq     int64 // of the record, which has the value
	create  int64 // main revision of creation
	version int64
	lease   int64
	sub     int32
	size    int32 // of the value; -1 for a tombstone
	time    int64 // in Unix seconds; 0 if unknown
}

func (v *version) tombstone() bool { return v.size < 0 }

// cost returns how much space a version of a key counts for in the log.
func (v *version) cost(key string) int64 {
	return putOverhead + int64(len(key)) + int64(max(v.size, 0))
}

// entry is a key with its revisions since the last compaction. It does not change,
// except for the spare capacity of older, to which only the newest entry of the key
// appends.
type entry struct {
	key   string
	last  version
	older []version // in order
	bytes int64     // the sum of their costs
}

func (e *entry) Key() string { return e.key }

// Weight counts a live key once and marks it with its newest main revision.
func (e *entry) Weight() cowtree.Weight {
	w := cowtree.Weight{Count: 1, Size: e.bytes, Mark: e.last.main}
	if e.last.tombstone() {
		w.Count = 0
	}
	return w
}

// at returns the version of the key at main revision rev, if the key is alive then.
func (e *entry) at(rev int64) (*version, bool) {
	v := &e.last
	if v.main > rev {
		i, _ := slices.BinarySearchFunc(e.older, rev+1, func(v version, rev int64) int { return cmp.Compare(v.main, rev) })
		if i == 0 {
			return nil, false
		}
		v = &e.older[i-1]
	}
	return v, !v.tombstone()
}

// countAt returns 1 if the key is alive at rev, and otherwise 0.
func (e *entry) countAt(rev int64) int {
	if _, ok := e.at(rev); ok {
		return 1
	}
	return 0
}

// before returns the previous version for an event of main revision main. As in etcd,
// that is the version before the whole transaction, and a put that creates the key has
// none. e may be nil.
func (e *entry) before(main, create int64) (*version, bool) {
	if e == nil || create == main {
		return nil, false
	}
	return e.at(main - 1)
}

// kv sets kv to version v of e's key, without the value.
func (e *entry) kv(v *version, kv *mvccpb.KeyValue) {
	kv.Key = bytesOf(e.key)
	kv.CreateRevision = v.create
	kv.ModRevision = v.main
	kv.Version = v.version
	kv.Lease = v.lease
}

// maxClockSkew is how many seconds the newest record may be ahead of the clock before its
// own timestamp is considered wrong.
const maxClockSkew = 24 * 60 * 60

// timestamp returns the time to record for a write at now. Timestamps never go back after a
// small clock adjustment.
func (st *state) timestamp(now int64) int64 {
	if st.time-now > maxClockSkew {
		return now
	}
	return max(st.time, now)
}

// leaseKey is the id of a lease as 8 bytes, which are sorted like the number.
type leaseKey string

func leaseKeyOf(id int64) leaseKey {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(id)^1<<63)
	return leaseKey(b[:])
}

func (k leaseKey) id() int64 { return int64(binary.BigEndian.Uint64([]byte(k)) ^ 1<<63) }

// grant is a lease.
type grant struct {
	lease leaseKey
	ttl   int64
	seq   int64
	owner owner
}

func (g grant) asLease() Lease {
	return Lease{ID: g.lease.id(), TTL: g.ttl, Owner: uint64(g.owner), Seq: g.seq}
}
func (g grant) Key() string            { return string(g.lease) }
func (g grant) Weight() cowtree.Weight { return cowtree.Weight{Count: 1} }

// lease returns lease id, if it exists.
func (st *state) lease(id int64) (g grant, ok bool) {
	if id == 0 { // most puts have none
		return g, false
	}
	return st.leases.Get(string(leaseKeyOf(id)))
}

// attachment is a key attached to a lease: the leaseKey, then the key. So attachments are
// sorted by lease, then by key.
type attachment string

func attachmentOf(lease int64, key string) attachment {
	return attachment(leaseKeyOf(lease)) + attachment(key)
}

func (a attachment) Key() string            { return string(a) }
func (a attachment) Weight() cowtree.Weight { return cowtree.Weight{Count: 1} }

// key returns the key that is attached.
func (a attachment) key() string { return string(a[8:]) }

// alarm is a raised alarm.
type alarm struct {
	member uint64
	alarm  int32
	seq    int64

	quota   int64 // that raised it; 0 if a client or an older release did
	refused int64 // the cost of the request that did not fit
}

// same reports whether b is the same alarm, whenever it was raised.
func (a alarm) same(b alarm) bool { return a.member == b.member && a.alarm == b.alarm }

// keysOf returns the keys attached to a lease, in order.
func (st *state) keysOf(lease int64) []string {
	var keys []string
	st.EachOf(lease, func(key string) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}

func (st *state) alarmRaised(kind int32) bool {
	return slices.ContainsFunc(st.alarms, func(a alarm) bool { return a.alarm == kind })
}

// apply applies r to st. Every record changes a state in this way, whether it was
// evaluated here, read at the start, or written by another instance. Records must come
// in order of seq. Those that compaction has deleted may be missing.
func (st *state) apply(r *eventlog.Record) error {
	if r.Seq <= st.seq || r.Position < st.position {
		return fmt.Errorf("%w: record %d of position %d follows record %d of position %d", eventlog.ErrCorrupt, r.Seq, r.Position, st.seq, st.position)
	}
	st.seq, st.position = r.Seq, r.Position
	switch r.Kind {
	case eventlog.KindPut, eventlog.KindDelete:
		return st.applyEvent(r)
	case eventlog.KindLeaseGrant:
		if g, ok := st.lease(r.Lease); ok { // a failover has taken back its deletion, and its revoke is gone
			st.garbage.retire(g.seq)
			st.countLeases(g.owner, -1)
		}
		st.leases.Set(grant{lease: leaseKeyOf(r.Lease), ttl: r.TTL, seq: r.Seq, owner: owner(r.Member)})
		st.countLeases(owner(r.Member), 1)
	case eventlog.KindLeaseRevoke:
		if g, ok := st.lease(r.Lease); ok {
			st.garbage.retire(g.seq)
			st.leases.Delete(string(g.lease))
			st.countLeases(g.owner, -1)
		}
		if !st.checkpoint.apply(r, &st.garbage) {
			st.garbage.retire(r.Seq)
		}
	case eventlog.KindCompact:
		if st.compactSeq != 0 {
			st.garbage.retire(st.compactSeq)
		}
		st.compactSeq = r.Seq
		st.compacted = max(st.compacted, r.Revision.Main)
		st.garbage.freeable = len(st.garbage.retired)
	case eventlog.KindAlarmRaise:
		st.alarms = append(slices.Clone(st.alarms), alarm{r.Member, r.Alarm, r.Seq, r.TTL, r.Version})
	case eventlog.KindAlarmDisarm:
		st.garbage.retire(r.Seq)
		var rest []alarm
		for _, a := range st.alarms {
			if a.member == r.Member && a.alarm == r.Alarm {
				st.garbage.retire(a.seq)
			} else {
				rest = append(rest, a)
			}
		}
		st.alarms = rest
	default:
		if r.Kind.IsAuth() {
			return st.auth.Apply(r, st.garbage.retire)
		}
		return fmt.Errorf("%w: record %d has the unknown kind %d", eventlog.ErrCorrupt, r.Seq, r.Kind)
	}
	return nil
}

func (st *state) applyEvent(r *eventlog.Record) error {
	if r.Revision.Main < st.revision {
		return fmt.Errorf("%w: record %d has revision %s after revision %d", eventlog.ErrCorrupt, r.Seq, r.Revision, st.revision)
	}
	st.revision = r.Revision.Main
	if r.Time != 0 {
		st.time = r.Time
	}
	e := &entry{last: version{
		main: r.Revision.Main, sub: int32(r.Revision.Sub), seq: r.Seq,
		create: r.CreateRevision, version: r.Version, lease: r.Lease, time: r.Time,
		size: int32(min(len(r.Value)+r.ValueBytes, math.MaxInt32)),
	}}
	if r.Kind == eventlog.KindDelete {
		e.last.size = -1
	}
	if prev, ok := st.keys.Get(stringOf(r.Key)); ok {
		e.key = prev.key
		e.older = append(prev.older, prev.last)
		e.bytes = prev.bytes
		if !prev.last.tombstone() {
			st.liveBytes -= prev.last.cost(e.key)
			st.liveSum -= prev.last.hash()
			st.garbage.superseded = append(st.garbage.superseded, deadVersion{r.Revision.Main, prev.last.seq, e.key})
			if prev.last.lease != 0 {
				st.attached.Delete(string(attachmentOf(prev.last.lease, e.key)))
			}
		}
	} else {
		e.key = string(r.Key)
	}
	e.bytes += e.last.cost(e.key)
	if !e.last.tombstone() {
		st.liveBytes += e.last.cost(e.key)
		st.liveSum += e.last.hash()
	}
	if e.last.tombstone() {
		st.garbage.tombstones = append(st.garbage.tombstones, deadVersion{r.Revision.Main, r.Seq, e.key})
	} else if _, granted := st.lease(r.Lease); granted { // an imported key may name a lease that was not imported
		a := attachmentOf(r.Lease, e.key)
		e.key = a.key() // so that the key is in memory only once
		st.attached.Set(a)
	}
	st.keys.Set(e)
	return nil
}
