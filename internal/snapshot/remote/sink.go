package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

var (
	// ErrNotEmpty: the server already has keys.
	ErrNotEmpty = errors.New("the server has keys already")

	// ErrDifferent: the server's data differs from what was written.
	ErrDifferent = errors.New("the server has other data")
)

// putsAtOnce is how many puts run in parallel. One fsync serves many of them.
const putsAtOnce = 32

// SinkOptions are the options of a Sink.
type SinkOptions struct {
	// Existing allows a server with keys. Equal keys are skipped, so an interrupted copy
	// can continue; others are overwritten. Keys that only the server has stay, and are
	// reported as ErrDifferent.
	Existing bool

	// Aside chooses the place for the temporary file that has the keys until the source
	// ends.
	Aside snapshot.Aside

	// Report, if not nil, gets how much Finish has written, and the total.
	Report func(done, total snapshot.Progress)
}

// Sink writes the keys that exist at the end of a source into a server, with its leases,
// users and roles. The server gives them new revisions, in about the same order; clients
// cannot choose revisions. So clients such as kube-apiserver must be stopped before, and
// must list again.
//
// It is not all or nothing. After an error it can be repeated with Existing.
type Sink struct {
	client *clientv3.Client
	opt    SinkOptions
	state  mvcc.State
	spool  *spool
	live   map[string]pair // the newest version of each live key

	accounts *accounts // nil: there are none to write
}

var _ snapshot.Sink = (*Sink)(nil)

// NewSink returns a sink that writes through client, which stays the caller's.
func NewSink(client *clientv3.Client, opt SinkOptions) *Sink {
	return &Sink{client: client, opt: opt, live: make(map[string]pair)}
}

// Check returns an error if Begin would refuse the server, for example because it has
// keys. A caller with much work before Begin can thus fail early.
func (s *Sink) Check(ctx context.Context) error {
	resp, err := s.client.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly())
	switch {
	case err != nil:
		return err
	case resp.Header.ClusterId == 0:
		return errors.New("the server is kine, which cannot store leases and keys unchanged")
	case resp.Count > 0 && !s.opt.Existing:
		return fmt.Errorf("%w: %d", ErrNotEmpty, resp.Count)
	}
	return nil
}

// Begin implements snapshot.Sink.
func (s *Sink) Begin(ctx context.Context, state mvcc.State) (err error) {
	if err := s.Check(ctx); err != nil {
		return err
	}
	s.state = state
	if s.accounts, err = newAccounts(ctx, s.client, &state.Auth, s.opt.Existing); err != nil {
		return err
	}
	s.spool, err = newSpool(s.opt.Aside, state.Bytes)
	return err
}

// Add writes a record to the temporary file.
func (s *Sink) Add(_ context.Context, r *eventlog.Record) error {
	if r.Kind == eventlog.KindDelete {
		delete(s.live, string(r.Key))
		return nil
	}
	p, err := s.spool.add(r.Key, r.Value, pair{mod: r.Revision.Main, lease: r.Lease})
	s.live[string(r.Key)] = p
	return err
}

// Abort removes the temporary file. Nothing was written to the server yet.
func (s *Sink) Abort() error { return s.spool.close() }

// Finish writes everything to the server and reads it back.
func (s *Sink) Finish(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, s.spool.close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the keep-alives
	if err := s.spool.seal(); err != nil {
		return err
	}
	todo, err := s.missing(ctx)
	if err != nil {
		return err
	}
	if err := s.grant(ctx); err != nil {
		return fmt.Errorf("leases: %w", err)
	}
	if err := s.put(ctx, todo); err != nil {
		return err
	}
	if err := s.verify(ctx); err != nil || s.accounts == nil {
		return err
	}
	return s.accounts.write(ctx)
}

// missing returns the keys that the server does not have yet, in order of revision.
func (s *Sink) missing(ctx context.Context) ([]pair, error) {
	equal := make(map[string]bool)
	if s.opt.Existing {
		err := s.compare(ctx, func(kv *mvccpb.KeyValue, same bool) {
			if same {
				equal[string(kv.Key)] = true
			}
		})
		if err != nil {
			return nil, err
		}
	}
	todo := make([]pair, 0, len(s.live))
	for key, p := range s.live {
		if !equal[key] {
			todo = append(todo, p)
		}
	}
	slices.SortFunc(todo, func(a, b pair) int { return cmp.Or(cmp.Compare(a.mod, b.mod), cmp.Compare(a.at, b.at)) })
	return todo, nil
}

// compare calls fn for every key of the server, and says whether it equals that of the
// source.
func (s *Sink) compare(ctx context.Context, fn func(kv *mvccpb.KeyValue, same bool)) error {
	r, err := NewReader(ctx, s.client)
	if err != nil {
		return err
	}
	return r.Each(ctx, "", "", func(kv *mvccpb.KeyValue) error {
		p, ok := s.live[string(kv.Key)]
		if !ok || p.lease != kv.Lease || int(p.valueN) != len(kv.Value) {
			fn(kv, false)
			return nil
		}
		_, value, err := s.spool.read(p)
		if err == nil {
			fn(kv, bytes.Equal(value, kv.Value))
		}
		return err
	})
}

// grant grants the leases with their ids, and keeps them alive until ctx ends, so that
// none expires before its keys are written.
func (s *Sink) grant(ctx context.Context) error {
	leases := clientv3.RetryLeaseClient(s.client) // Client.Grant would choose the id
	for _, l := range s.state.Leases {
		_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: l.ID, TTL: l.TTL})
		err = clientv3.ContextError(ctx, err)
		if errors.Is(err, rpctypes.ErrLeaseExist) {
			err = s.compareLease(ctx, l)
		}
		if err != nil {
			return fmt.Errorf("%x: %w", l.ID, err)
		}
		if _, err := s.client.KeepAlive(ctx, clientv3.LeaseID(l.ID)); err != nil {
			return fmt.Errorf("%x: %w", l.ID, err)
		}
	}
	return nil
}

// raisedTTL is the longest TTL to which an etcd can raise a shorter one: one and a half
// election timeouts, of which the longest is 50 s.
const raisedTTL = 75

// compareLease returns ErrDifferent if the server does not have the lease, or has it with
// another TTL, with which the keys would expire at another time.
func (s *Sink) compareLease(ctx context.Context, l mvcc.Lease) error {
	has, err := s.client.TimeToLive(ctx, clientv3.LeaseID(l.ID))
	switch {
	case err != nil:
		return err
	case has.TTL < 0:
		return fmt.Errorf("%w: lease %x no longer exists", ErrDifferent, l.ID)
	case has.GrantedTTL != l.TTL && (has.GrantedTTL < l.TTL || has.GrantedTTL > raisedTTL):
		return fmt.Errorf("%w: its lease %x has a TTL of %d seconds, not %d: revoke the lease, or wait until it expires", ErrDifferent, l.ID, has.GrantedTTL, l.TTL)
	}
	return nil
}

// put writes pairs. Keys with a lease are written one after the other, since the order of
// their creation decides who holds a lock.
func (s *Sink) put(ctx context.Context, pairs []pair) error {
	total := snapshot.Progress{Records: int64(len(pairs)), Bytes: sumBytes(pairs)}
	var done snapshot.Progress
	for len(pairs) > 0 {
		n := 1
		for n < min(len(pairs), putsAtOnce) && pairs[n-1].lease == 0 && pairs[n].lease == 0 {
			n++
		}
		var group errgroup.Group
		for _, p := range pairs[:n] {
			group.Go(func() error { return s.putOne(ctx, p) })
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("after %d of %d keys: %w", done.Records, total.Records, err)
		}
		done.Records += int64(n)
		done.Bytes += sumBytes(pairs[:n])
		if s.opt.Report != nil {
			s.opt.Report(done, total)
		}
		pairs = pairs[n:]
	}
	return nil
}

func (s *Sink) putOne(ctx context.Context, p pair) error {
	key, value, err := s.spool.read(p)
	if err != nil {
		return err
	}
	if _, err := s.client.Put(ctx, string(key), string(value), clientv3.WithLease(clientv3.LeaseID(p.lease))); err != nil {
		return fmt.Errorf("key %q, %d bytes, lease %x: %w", key, len(value), p.lease, err)
	}
	return nil
}

// verify compares all keys and leases.
func (s *Sink) verify(ctx context.Context) error {
	var same, other int
	var first []byte
	err := s.compare(ctx, func(kv *mvccpb.KeyValue, equal bool) {
		switch {
		case equal:
			same++
		case other == 0:
			first = kv.Key
			fallthrough
		default:
			other++
		}
	})
	switch {
	case err != nil:
		return fmt.Errorf("read back what was written: %w", err)
	case other > 0:
		return fmt.Errorf("%w: %d keys differ from the source or are not in it, such as %q", ErrDifferent, other, first)
	case same != len(s.live):
		return fmt.Errorf("%w: it has %d of %d keys", ErrDifferent, same, len(s.live))
	}
	for _, l := range s.state.Leases {
		if err := s.compareLease(ctx, l); err != nil {
			return err
		}
	}
	return nil
}
