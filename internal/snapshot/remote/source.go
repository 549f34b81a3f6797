package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// Source has the keys of a server at one revision. Earlier revisions count as compacted,
// since earlier deletions are unknown.
type Source struct {
	state mvcc.State
	spool *spool
	pairs []pair // in order of revision
}

var _ snapshot.Source = (*Source)(nil)

// Open reads all keys and leases of the server. They are in a temporary file until Close.
func Open(ctx context.Context, client *clientv3.Client, aside snapshot.Aside, report func(snapshot.Progress)) (src *Source, err error) {
	return OpenPrefix(ctx, client, "", aside, report)
}

// OpenPrefix is Open for the keys that begin with prefix, and their leases.
func OpenPrefix(ctx context.Context, client *clientv3.Client, prefix string, aside snapshot.Aside, report func(snapshot.Progress)) (src *Source, err error) {
	s, size := &Source{}, int64(0)
	if prefix == "" {
		size = databaseSize(ctx, client)
	}
	if s.spool, err = newSpool(aside, size); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			src, err = nil, errors.Join(err, s.Close())
		}
	}()
	r, err := NewReader(ctx, client)
	if err != nil {
		return nil, err
	}
	var done snapshot.Progress
	leases := make(map[int64]bool)
	err = r.Each(ctx, prefix, prefixEnd(prefix), func(kv *mvccpb.KeyValue) error {
		p, err := s.spool.add(kv.Key, kv.Value, pairOf(kv, r.kine))
		s.pairs = append(s.pairs, p)
		if p.lease != 0 {
			leases[p.lease] = true
		}
		done.Records++
		done.Bytes += int64(len(kv.Key) + len(kv.Value))
		if report != nil && done.Records%1000 == 0 {
			report(done)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := s.spool.seal(); err != nil {
		return nil, err
	}
	// They came in order of keys. The stable sort keeps this order within a revision.
	slices.SortStableFunc(s.pairs, func(a, b pair) int { return cmp.Compare(a.mod, b.mod) })
	s.state = mvcc.State{Revision: max(r.revision, 1), Records: done.Records, Bytes: done.Bytes}
	if r.revision > 1 {
		s.state.Compacted = r.revision
	}
	if r.kine {
		s.state.Leases = kineLeases(leases)
	} else if s.state.Leases, err = readLeases(ctx, client, leases, prefix == ""); err != nil {
		return nil, fmt.Errorf("leases: %w", err)
	}
	return s, nil
}

// prefixEnd returns the end of a prefix, as Reader.Each takes it.
func prefixEnd(prefix string) string {
	if prefix == "" {
		return ""
	}
	return clientv3.GetPrefixRangeEnd(prefix)
}

// databaseSize returns about how much there is to read, or 0 if the server does not
// report it.
func databaseSize(ctx context.Context, client *clientv3.Client) int64 {
	status, err := client.Status(ctx, client.Endpoints()[0])
	if err != nil {
		return 0
	}
	return status.DbSizeInUse
}

// pairOf translates kine's responses: kine counts no versions, and its lease is a number
// of seconds.
func pairOf(kv *mvccpb.KeyValue, kine bool) pair {
	p := pair{mod: kv.ModRevision, create: kv.CreateRevision, version: kv.Version, lease: kv.Lease}
	if kine {
		p.lease = max(p.lease, 0)
	}
	if p.create < 1 || p.create > p.mod {
		p.create = p.mod
	}
	if p.version < 1 {
		p.version = 2
		if p.create == p.mod {
			p.version = 1
		}
	}
	return p
}

// kineLeases returns the leases of kine, whose id is the TTL.
func kineLeases(ids map[int64]bool) (leases []mvcc.Lease) {
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		leases = append(leases, mvcc.Lease{ID: id, TTL: min(id, snapshot.MaxTTL)})
	}
	return leases
}

// readLeases returns the needed leases, or all leases of the server. If a lease of a key has
// expired meanwhile, it is returned with one second left, so that the key expires, too.
func readLeases(ctx context.Context, client *clientv3.Client, needed map[int64]bool, all bool) (leases []mvcc.Lease, err error) {
	if all {
		listed, err := client.Leases(ctx)
		if err != nil {
			return nil, err
		}
		for _, l := range listed.Leases {
			needed[int64(l.ID)] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		l, err := client.TimeToLive(ctx, clientv3.LeaseID(id))
		if err != nil {
			return nil, err
		}
		if l.TTL < 0 {
			l.TTL, l.GrantedTTL = 1, max(l.GrantedTTL, 1)
		}
		leases = append(leases, mvcc.Lease{ID: id, TTL: l.GrantedTTL, Remaining: l.TTL})
	}
	return leases, nil
}

// State returns everything except the keys.
func (s *Source) State() mvcc.State { return s.state }

// Records calls fn with every key, as [snapshot.Source] says.
func (s *Source) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	var at eventlog.Revision
	for _, p := range s.pairs {
		if p.mod == at.Main {
			at.Sub++
		} else {
			at = eventlog.Revision{Main: p.mod}
		}
		key, value, err := s.spool.read(p)
		if err != nil {
			return err
		}
		if err := fn(&eventlog.Record{
			Kind: eventlog.KindPut, Revision: at, Key: key, Value: value, CreateRevision: p.create, Version: p.version, Lease: p.lease,
		}); err != nil {
			return err
		}
	}
	return nil
}

// Close removes the temporary file.
func (s *Source) Close() error { return s.spool.close() }
