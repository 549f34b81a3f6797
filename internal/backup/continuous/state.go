package continuous

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// encodeState returns the leases, alarms, users and roles of a state as records.
func encodeState(s mvcc.State) (payload []byte) {
	for _, l := range s.Leases {
		payload = segment.Append(payload, &eventlog.Record{Kind: eventlog.KindLeaseGrant, Lease: l.ID, TTL: l.TTL})
	}
	for _, a := range s.Alarms {
		payload = segment.Append(payload, &eventlog.Record{Kind: eventlog.KindAlarmRaise, Member: a.Member, Alarm: a.Alarm})
	}
	for _, r := range s.Auth.Records() {
		payload = segment.Append(payload, &r)
	}
	return payload
}

// digest calls fn with the live keys of src, and returns a hash of them and of its state.
func digest(ctx context.Context, src snapshot.Source, fn func(*eventlog.Record) error) (uint32, error) {
	hash := mvcc.NewHasher()
	hash.Add(&eventlog.Record{Kind: eventlog.KindPut, Value: encodeState(src.State())})
	err := src.Records(ctx, func(r *eventlog.Record) error {
		if r.Kind != eventlog.KindPut {
			return nil
		}
		hash.Add(r)
		return fn(r)
	})
	return hash.Sum(), err
}

// replay applies records to a state. It has no clock, so no lease expires during a restore.
type replay struct {
	state   mvcc.State
	leases  map[int64]mvcc.Lease
	revoked map[int64]bool // in the current batch, which may be cut off before it deletes their keys
}

func newReplay(revision int64) *replay {
	return &replay{state: mvcc.State{Revision: revision}, leases: make(map[int64]mvcc.Lease), revoked: make(map[int64]bool)}
}

func (p *replay) apply(r *eventlog.Record) error {
	p.state.Revision = max(p.state.Revision, r.Revision.Main)
	switch alarm := (mvcc.Alarm{Member: r.Member, Alarm: r.Alarm}); {
	case r.Kind == eventlog.KindLeaseGrant:
		p.leases[r.Lease] = mvcc.Lease{ID: r.Lease, TTL: r.TTL}
		delete(p.revoked, r.Lease)
	case r.Kind == eventlog.KindLeaseRevoke:
		p.revoked[r.Lease] = true
	case r.Kind == eventlog.KindAlarmRaise:
		p.state.Alarms = append(p.state.Alarms, alarm)
	case r.Kind == eventlog.KindAlarmDisarm:
		p.state.Alarms = slices.DeleteFunc(p.state.Alarms, func(a mvcc.Alarm) bool { return a == alarm })
	case r.Kind.IsAuth():
		r.Key = bytes.Clone(r.Key)
		return p.state.Auth.Apply(r, func(int64) {})
	}
	return nil
}

func (p *replay) endBatch() {
	for id := range p.revoked {
		delete(p.leases, id)
	}
	clear(p.revoked)
}

func (p *replay) result() mvcc.State {
	p.state.Leases = slices.SortedFunc(maps.Values(p.leases), func(a, b mvcc.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return p.state
}
