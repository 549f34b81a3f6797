package faults

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/test/harness"
)

// Writers are clients that never retry and accept no error. Each is the only one that writes its keys, so it knows the
// whole response to each request, except for the revision. Together they must account for every revision of the log.
type Writers struct {
	t        testing.TB
	running  sync.WaitGroup
	stopping atomic.Bool
	excused  atomic.Bool
	all      []*writer
}

// writerRest keeps the load light, so that no node of a busy machine falls far behind.
const writerRest = 10 * time.Millisecond

// writer is one client. Only its goroutine uses keys and log until it has stopped.
type writer struct {
	prefix string
	kv     pb.KVClient
	lease  pb.LeaseClient
	rounds atomic.Int64
	keys   map[string]*mvccpb.KeyValue
	log    []Event // that its responses imply
}

// NewWriters returns writers without a server. They end with the test.
func NewWriters(t testing.TB) *Writers {
	ws := &Writers{t: t}
	t.Cleanup(ws.stop)
	return ws
}

// Add starts a writer for each kind of request. The prefix must be new.
func (ws *Writers) Add(prefix string, c *clientv3.Client) {
	ws.start(prefix+"/put/", c, writerRest, func(w *writer, ctx context.Context) error { return w.put(ctx, "key", 0, 0) })
	ws.start(prefix+"/large/", c, 10*writerRest, func(w *writer, ctx context.Context) error { return w.put(ctx, "key", 70<<10, 0) })
	ws.start(prefix+"/counter/", c, writerRest, (*writer).increment)
	ws.start(prefix+"/delete/", c, writerRest, (*writer).deleteRange)
	ws.start(prefix+"/list/", c, writerRest, (*writer).putAndList)
	ws.start(prefix+"/lease/", c, writerRest, (*writer).grantAndRevoke)
}

// AddCompactor starts a writer that keeps compacting everything. There can be only one.
func (ws *Writers) AddCompactor(prefix string, c *clientv3.Client) {
	ws.start(prefix+"/compact/", c, writerRest, func(w *writer, ctx context.Context) error {
		if err := w.put(ctx, "key", 0, 0); err != nil {
			return err
		}
		_, err := w.kv.Compact(ctx, &pb.CompactionRequest{Revision: w.log[len(w.log)-1].Revision}) // a second one would fail
		return err
	})
}

func (ws *Writers) start(prefix string, c *clientv3.Client, rest time.Duration, round func(*writer, context.Context) error) {
	conn := c.ActiveConnection()
	w := &writer{prefix: prefix, kv: pb.NewKVClient(conn), lease: pb.NewLeaseClient(conn), keys: map[string]*mvccpb.KeyValue{}}
	ws.all = append(ws.all, w)
	ws.running.Go(func() {
		for ; !ws.stopping.Load(); time.Sleep(rest) {
			ctx, cancel := context.WithTimeout(context.Background(), 34*time.Second) // as kube-apiserver
			err := round(w, ctx)
			cancel()
			if err != nil {
				if !ws.excused.Load() {
					ws.t.Errorf("%s: %v", prefix, err)
				}
				return
			}
			w.rounds.Add(1)
		}
	})
}

// Flow waits until each writer has finished a round that began after the call, unless it has the prefix except.
func (ws *Writers) Flow(when, except string) {
	ws.t.Helper()
	before := map[*writer]int64{}
	for _, w := range ws.all {
		if except == "" || !strings.HasPrefix(w.prefix, except) {
			before[w] = w.rounds.Load()
		}
	}
	harness.Eventually(ws.t, "all writers succeed "+when, func() bool {
		maps.DeleteFunc(before, func(w *writer, rounds int64) bool { return w.rounds.Load() > rounds+1 })
		return len(before) == 0 || ws.t.Failed()
	})
}

func (ws *Writers) stop() {
	ws.stopping.Store(true)
	ws.running.Wait()
}

// Abandon stops the writers, and accepts their errors from now on. They may need meanwhile to get an answer.
func (ws *Writers) Abandon(meanwhile func()) {
	ws.excused.Store(true)
	meanwhile()
	ws.stop()
}

// Finish stops the writers, and returns the log that their responses imply.
func (ws *Writers) Finish() (log []Event) {
	ws.stop()
	for _, w := range ws.all {
		log = append(log, w.log...)
	}
	slices.SortStableFunc(log, func(a, b Event) int { return cmp.Compare(a.Revision, b.Revision) })
	return log
}

// request returns a put of a value that the writer has not used before.
func (w *writer) request(name string, padding int, lease int64) *pb.PutRequest {
	value := append(fmt.Append(nil, len(w.log)), bytes.Repeat([]byte{' '}, padding)...)
	return &pb.PutRequest{Key: []byte(w.prefix + name), Value: value, Lease: lease, PrevKv: true}
}

// wrote checks the response to a put, and records its effect.
func (w *writer) wrote(r *pb.PutRequest, resp *pb.PutResponse) error {
	key, revision := string(r.Key), resp.GetHeader().GetRevision()
	before := w.keys[key]
	w.keys[key] = &mvccpb.KeyValue{
		Key: r.Key, Value: r.Value, Lease: r.Lease,
		CreateRevision: cmp.Or(before.GetCreateRevision(), revision), ModRevision: revision, Version: before.GetVersion() + 1,
	}
	w.log = append(w.log, Event{revision, "put", key, string(bytes.TrimSpace(r.Value))})
	return samePairs([]*mvccpb.KeyValue{resp.GetPrevKv()}, []*mvccpb.KeyValue{before})
}

// deleted records that all keys of the writer were deleted.
func (w *writer) deleted(revision int64) {
	for _, kv := range w.pairs() {
		w.log = append(w.log, Event{revision, "delete", string(kv.Key), ""})
	}
	clear(w.keys)
}

func (w *writer) pairs() []*mvccpb.KeyValue {
	return slices.SortedFunc(maps.Values(w.keys), func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
}

func samePairs(got, want []*mvccpb.KeyValue) error {
	if !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
		return fmt.Errorf("the response has %.300v, want %.300v", fmt.Sprint(got), fmt.Sprint(want))
	}
	return nil
}

func (w *writer) put(ctx context.Context, name string, padding int, lease int64) error {
	r := w.request(name, padding, lease)
	resp, err := w.kv.Put(ctx, r)
	if err != nil {
		return err
	}
	return w.wrote(r, resp)
}

// increment is an update as kube-apiserver makes it.
func (w *writer) increment(ctx context.Context) error {
	r := w.request("key", 0, 0)
	resp, err := w.kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: r.Key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: w.keys[string(r.Key)].GetModRevision()},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: r.Key}}}},
	})
	if err != nil {
		return err
	}
	if !resp.Succeeded {
		return fmt.Errorf("the counter conflicts with itself: %v", resp)
	}
	return w.wrote(r, resp.Responses[0].GetResponsePut())
}

func (w *writer) end() []byte { return []byte(clientv3.GetPrefixRangeEnd(w.prefix)) }

func (w *writer) deleteRange(ctx context.Context) error {
	for _, name := range []string{"a", "b"} {
		if err := w.put(ctx, name, 0, 0); err != nil {
			return err
		}
	}
	want := w.pairs()
	resp, err := w.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(w.prefix), RangeEnd: w.end(), PrevKv: true})
	if err != nil {
		return err
	}
	w.deleted(resp.Header.Revision)
	return samePairs(resp.PrevKvs, want)
}

func (w *writer) putAndList(ctx context.Context) error {
	r := w.request(fmt.Sprint(len(w.log)%5), 0, 0)
	resp, err := w.kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: r}},
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(w.prefix), RangeEnd: w.end()}}},
	}})
	if err != nil {
		return err
	}
	if err := w.wrote(r, resp.Responses[0].GetResponsePut()); err != nil {
		return err
	}
	return samePairs(resp.Responses[1].GetResponseRange().GetKvs(), w.pairs())
}

// grantAndRevoke leaves a lease behind if the grant is applied twice. A second revoke would fail.
func (w *writer) grantAndRevoke(ctx context.Context) error {
	granted, err := w.lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
	if err != nil {
		return err
	}
	if err := w.put(ctx, "key", 0, granted.ID); err != nil {
		return err
	}
	revoked, err := w.lease.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: granted.ID})
	if err != nil {
		return err
	}
	w.deleted(revoked.Header.Revision)
	return nil
}

// CheckImplied compares the result of Finish with the revisions from first to last, and with their events if those are
// not compacted.
func CheckImplied(t testing.TB, c *clientv3.Client, implied []Event, first, last int64, withEvents bool) {
	t.Helper()
	next := first
	for i, e := range implied {
		sameRequest := i > 0 && e.Revision == next-1 && e.Kind == "delete" && path.Dir(e.Key) == path.Dir(implied[i-1].Key)
		if e.Revision != next && !sameRequest {
			t.Fatalf("no response, or more than one, has revision %d; the next is %+v", next, e)
		}
		next = e.Revision + 1
	}
	if next != last+1 {
		t.Fatalf("the responses end at revision %d, and the log at %d", next-1, last)
	}
	if withEvents {
		log := readLogFrom(t, c, first, last)
		for i := range log {
			log[i].Value = strings.TrimSpace(log[i].Value)
		}
		sameEvents(t, "the writers", implied, log)
	}
}
