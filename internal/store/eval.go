package store

import (
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
)

// evaluation evaluates requests one after another on a copy of the state, and collects
// the records that make their effects durable. It is pure: no clock, no I/O, no
// randomness. A request that needs a value which is not in memory fails with a
// needValues, before it has changed anything.
type evaluation struct {
	origin origin // of the current request, for submitDurably

	state      state
	base       eventlog.Position
	records    []eventlog.Record
	receipts   []byte // of forwarded requests
	events     []*mvccpb.Event
	fills      []fill // values that responses of this batch wait for
	prevs      []fill // previous values that events of this batch wait for
	noPrev     bool   // nobody needs the events' previous values
	omitEvents bool   // the events would take too much memory, and are left out: see Options.PrevBytes

	prevBytes int64 // size of the values that prevs waits for, cached ones included

	superseded []int64 // seqs of versions that are no longer the newest of their key

	firstSeq      int64            // of records[0]
	known         map[int64][]byte // values with which requests of this batch were evaluated
	requestValues map[int64][]byte // values read for the present request
	cached        func(seq int64) ([]byte, bool)

	terms *rebase.Terms // nil unless the batch may be rebased

	time  int64 // of the batch, in Unix seconds
	quota quota
	user  string // who makes the present request; empty while authentication is off

	main int64 // the revision of the present request if it changes anything
	sub  int64 // the number of changes that the present request has made
}

// quota is what the evaluation must know of the free space.
type quota struct {
	limit  int64 // 0 means no limit
	inUse  int64 // when the batch began, plus what the batch has added
	member uint64
	full   bool  // the disk is full
	user   int64 // of each user; 0 means no limit
	leases int   // number of each user's leases; 0 means no limit
	live   bool  // only current keys count toward limit
}

// The cost of a change in bytes, as etcd counts it.
const (
	putOverhead = rebase.Overhead
	leaseCost   = 64
)

func newEvaluation(st *state, cached func(int64) ([]byte, bool), q quota, now time.Time) *evaluation {
	return &evaluation{
		state:    st.edit(),
		base:     st.position,
		firstSeq: st.seq + 1,
		cached:   cached,
		quota:    q,
		time:     st.timestamp(now.Unix()),
	}
}

// reserve allocates room for the effects of n requests, most of which change one key.
func (ev *evaluation) reserve(n int) {
	ev.records = make([]eventlog.Record, 0, n)
	ev.events = make([]*mvccpb.Event, 0, n)
	ev.prevs = make([]fill, 0, n)
	ev.superseded = make([]int64, 0, n)
}

// begin starts the next request.
func (ev *evaluation) begin() {
	ev.main = ev.state.revision + 1
	ev.sub = 0
	ev.user = ""
}

// emit adds r to the batch and applies it to the state.
func (ev *evaluation) emit(r eventlog.Record) {
	r.Seq = ev.state.seq + 1
	r.Position = ev.base + 1
	switch r.Kind {
	case eventlog.KindPut:
		ev.quota.inUse += putOverhead + int64(len(r.Key)+len(r.Value))
	case eventlog.KindLeaseGrant:
		ev.quota.inUse += leaseCost
	}
	ev.records = append(ev.records, r)
	if err := ev.state.apply(&r); err != nil {
		panic("store: an evaluated record does not apply: " + err.Error())
	}
}

// emitEvent is emit for a put or a delete. prev is the key's previous entry, or nil.
func (ev *evaluation) emitEvent(r eventlog.Record, prev *entry) {
	r.Revision, r.Time = eventlog.Revision{Main: ev.main, Sub: ev.sub}, ev.time
	ev.sub++
	ev.emit(r)
	ev.addEvent(&r, prev)
}

// addEvent adds the event by which watchers learn of r.
func (ev *evaluation) addEvent(r *eventlog.Record, prev *entry) {
	event := &mvccpb.Event{
		Type: mvccpb.Event_PUT,
		Kv: &mvccpb.KeyValue{
			Key: r.Key, Value: r.Value, Lease: r.Lease, Version: r.Version,
			CreateRevision: r.CreateRevision, ModRevision: r.Revision.Main,
		},
	}
	if r.Kind == eventlog.KindDelete {
		event.Type = mvccpb.Event_DELETE
	}
	if prev != nil && !prev.last.tombstone() {
		ev.superseded = append(ev.superseded, prev.last.seq)
	}
	if v, ok := prev.before(r.Revision.Main, r.CreateRevision); ok && !ev.noPrev {
		event.PrevKv = &mvccpb.KeyValue{}
		prev.kv(v, event.PrevKv)
		ev.prevs = append(ev.prevs, fill{v.seq, event.PrevKv})
		ev.prevBytes += int64(v.size)
	}
	ev.events = append(ev.events, event)
}

// values is a valueFunc that looks in the batch, among the values read for it, and in
// the cache. The batch keeps what values returns: a reader may push a value out of the
// cache after a request was checked with it and before the request is applied.
func (ev *evaluation) values(seqs []int64) ([][]byte, error) {
	read := make([][]byte, len(seqs))
	var missing []int64
	for i, seq := range seqs {
		value, ok := ev.value(seq)
		switch {
		case !ok:
			missing = append(missing, seq)
		case seq < ev.firstSeq:
			if ev.known == nil {
				ev.known = map[int64][]byte{}
			}
			ev.known[seq] = value
		}
		read[i] = value
	}
	if missing != nil {
		return nil, &needValues{missing}
	}
	return read, nil
}

func (ev *evaluation) value(seq int64) ([]byte, bool) {
	if seq >= ev.firstSeq {
		return ev.records[seq-ev.firstSeq].Value, true
	}
	if value, ok := ev.known[seq]; ok {
		return value, true
	}
	if value, ok := ev.requestValues[seq]; ok {
		return value, true
	}
	return ev.cached(seq)
}

// lookup returns the entry of key, or nil if there is none, and whether the key is
// alive.
func (ev *evaluation) lookup(key string) (*entry, bool) {
	e, ok := ev.state.keys.Get(key)
	if !ok {
		return nil, false
	}
	return e, !e.last.tombstone()
}

func (ev *evaluation) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: ev.state.revision}
}

// charge fails with ErrNoSpace if there is no space for a request of this cost. If the
// quota is the reason, it also raises the alarm.
func (ev *evaluation) charge(cost int64) error {
	if err := ev.checkNotCorrupt(); err != nil || cost == 0 {
		return err
	}
	if ev.quota.full || ev.state.alarmRaised(int32(pb.AlarmType_NOSPACE)) {
		return ErrNoSpace
	}
	q := ev.quota
	if q.live {
		q.inUse = ev.state.liveBytes
	}
	if q.limit <= 0 {
		return nil
	}
	ev.limitHeadroom(q.limit - q.inUse - cost)
	if q.inUse+cost >= q.limit {
		ev.emit(eventlog.Record{Kind: eventlog.KindAlarmRaise, Member: q.member, Alarm: int32(pb.AlarmType_NOSPACE), TTL: q.limit, Version: cost})
		return ErrNoSpace
	}
	return nil
}

// checkNotCorrupt fails if the CORRUPT alarm is raised.
func (ev *evaluation) checkNotCorrupt() error {
	if ev.state.alarmRaised(int32(pb.AlarmType_CORRUPT)) {
		return ErrCorruptAlarm
	}
	return nil
}

// put evaluates a put request.
func (ev *evaluation) put(r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := ev.charge(putCost(r)); err != nil {
		return nil, err
	}
	if err := ev.chargeUser(stringOf(r.Key), putCost(r)); err != nil {
		return nil, err
	}
	if err := ev.checkPut(r); err != nil {
		return nil, err
	}
	if revision, ok := ev.raisesTo(r); ok {
		if revision < ev.main {
			return &pb.PutResponse{Header: ev.header()}, nil
		}
		ev.main = revision
	} else {
		ev.confine(r.Key, r.Lease)
	}
	return ev.applyPut(r), nil
}

func putCost(r *pb.PutRequest) int64 { return putOverhead + int64(len(r.Key)+len(r.Value)) }

// checkPut fails if r cannot be applied to the present state.
func (ev *evaluation) checkPut(r *pb.PutRequest) error {
	if r.Lease != 0 {
		if _, ok := ev.state.lease(r.Lease); !ok {
			return ErrLeaseNotFound
		}
	}
	if r.IgnoreValue || r.IgnoreLease {
		e, alive := ev.lookup(stringOf(r.Key))
		if !alive {
			return ErrKeyNotFound
		}
		if r.IgnoreValue {
			if _, err := ev.values([]int64{e.last.seq}); err != nil {
				return err
			}
		}
	}
	return nil
}

// applyPut applies a put that checkPut has accepted.
func (ev *evaluation) applyPut(r *pb.PutRequest) *pb.PutResponse {
	record := eventlog.Record{Kind: eventlog.KindPut, Key: r.Key, Value: r.Value, Lease: r.Lease, CreateRevision: ev.main, Version: 1}
	resp := &pb.PutResponse{}
	prev, alive := ev.lookup(stringOf(r.Key))
	if alive {
		record.CreateRevision = prev.last.create
		record.Version = prev.last.version + 1
		if r.IgnoreValue {
			record.Value, _ = ev.value(prev.last.seq) // known since checkPut
		}
		if r.IgnoreLease {
			record.Lease = prev.last.lease
		}
		if r.PrevKv {
			resp.PrevKv = ev.filledKV(prev, &prev.last)
		}
	}
	if record.Value == nil {
		record.Value = []byte{}
	}
	ev.emitEvent(record, prev)
	resp.Header = ev.header()
	return resp
}

// filledKV returns version v of e. Its value is filled in later.
func (ev *evaluation) filledKV(e *entry, v *version) *mvccpb.KeyValue {
	kv := &mvccpb.KeyValue{}
	e.kv(v, kv)
	ev.fills = append(ev.fills, fill{v.seq, kv})
	return kv
}

// deleteRange evaluates a delete request. It fails only if the CORRUPT alarm is raised.
func (ev *evaluation) deleteRange(r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := ev.checkNotCorrupt(); err != nil {
		return nil, err
	}
	if len(r.RangeEnd) == 0 {
		ev.confine(r.Key, 0)
	}
	return ev.applyDelete(r), nil
}

func (ev *evaluation) applyDelete(r *pb.DeleteRangeRequest) *pb.DeleteRangeResponse {
	resp := &pb.DeleteRangeResponse{}
	var entries []*entry
	if s := newSpan(r.Key, r.RangeEnd); !s.empty() {
		ev.state.ascend(s, 0, func(e *entry) bool {
			if !e.last.tombstone() {
				entries = append(entries, e)
			}
			return true
		})
	}
	for _, e := range entries {
		if r.PrevKv {
			resp.PrevKvs = append(resp.PrevKvs, ev.filledKV(e, &e.last))
		}
		ev.emitEvent(eventlog.Record{Kind: eventlog.KindDelete, Key: bytesOf(e.key)}, e)
	}
	resp.Deleted = int64(len(entries))
	resp.Header = ev.header()
	return resp
}

// leaseGrant evaluates the grant of lease id.
func (ev *evaluation) leaseGrant(id, ttl int64) (*pb.LeaseGrantResponse, error) {
	if err := ev.charge(leaseCost); err != nil {
		return nil, err
	}
	if _, ok := ev.state.lease(id); ok {
		return nil, ErrLeaseExists
	}
	if err := ev.chargeLease(); err != nil {
		return nil, err
	}
	ev.emit(eventlog.Record{Kind: eventlog.KindLeaseGrant, Lease: id, TTL: ttl, Member: uint64(ownerOf(ev.user))})
	return &pb.LeaseGrantResponse{Header: ev.header(), ID: id, TTL: ttl}, nil
}

// leaseRevoke evaluates the revocation of lease id. All keys of the lease are deleted
// in one revision, in key order.
func (ev *evaluation) leaseRevoke(id int64) (*pb.LeaseRevokeResponse, error) {
	if err := ev.checkNotCorrupt(); err != nil {
		return nil, err
	}
	if _, ok := ev.state.lease(id); !ok {
		return nil, ErrLeaseNotFound
	}
	for _, key := range ev.state.keysOf(id) {
		e, _ := ev.state.keys.Get(key)
		ev.emitEvent(eventlog.Record{Kind: eventlog.KindDelete, Key: bytesOf(key)}, e)
	}
	ev.emit(eventlog.Record{Kind: eventlog.KindLeaseRevoke, Lease: id})
	return &pb.LeaseRevokeResponse{Header: ev.header()}, nil
}

// compact evaluates a compaction at revision rev.
func (ev *evaluation) compact(rev int64) error {
	switch {
	case ev.state.alarmRaised(int32(pb.AlarmType_CORRUPT)):
		return ErrCorruptAlarm
	case rev <= ev.state.compacted:
		return ErrCompacted
	case rev > ev.state.revision:
		return ErrFutureRev
	}
	ev.emit(eventlog.Record{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: rev}})
	return nil
}

// alarm evaluates raising or disarming an alarm, and returns the alarms that the
// request concerns. quota is the one that raises it, or 0.
//
// Source: etcd's applierV3backend.Alarm and its AlarmStore.
func (ev *evaluation) alarm(r *pb.AlarmRequest, quota int64) []*pb.AlarmMember {
	at := slices.IndexFunc(ev.state.alarms, alarm{member: r.MemberID, alarm: int32(r.Alarm)}.same)
	raised := at >= 0
	record := eventlog.Record{Member: r.MemberID, Alarm: int32(r.Alarm)}
	switch {
	case r.Action == pb.AlarmRequest_ACTIVATE && r.Alarm == pb.AlarmType_NONE:
		return nil
	case r.Action == pb.AlarmRequest_ACTIVATE && !raised:
		record.Kind, record.TTL = eventlog.KindAlarmRaise, quota
		ev.emit(record)
	case r.Action == pb.AlarmRequest_ACTIVATE && quota == 0 && ev.state.alarms[at].quota != 0: // the client's must stay
		record.Kind = eventlog.KindAlarmDisarm
		ev.emit(record)
		record.Kind = eventlog.KindAlarmRaise
		ev.emit(record)
	case r.Action == pb.AlarmRequest_DEACTIVATE && raised:
		record.Kind = eventlog.KindAlarmDisarm
		ev.emit(record)
	case r.Action == pb.AlarmRequest_DEACTIVATE:
		return nil
	}
	return []*pb.AlarmMember{{MemberID: r.MemberID, Alarm: r.Alarm}}
}
