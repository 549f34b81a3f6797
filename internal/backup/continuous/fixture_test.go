package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

func init() { rereadPause = 0 }

var errInjected = errors.New("injected failure")

// faulty is a Bucket whose writes can fail. Only the test's goroutine writes.
type faulty struct {
	objstore.Bucket
	writes  int
	failAt  int  // the number of the write that fails; 0: none
	persist bool // that write has its effect, and its answer is lost
	crash   bool // all later writes fail, too
}

func (f *faulty) write(effect func() error) error {
	switch f.writes++; {
	case f.writes == f.failAt && f.persist:
		_ = effect()
		return errInjected
	case f.writes == f.failAt, f.crash && f.writes > f.failAt:
		return errInjected
	}
	return effect()
}

func (f *faulty) Create(ctx context.Context, name string, data []byte) error {
	return f.write(func() error { return f.Bucket.Create(ctx, name, data) })
}

func (f *faulty) Delete(ctx context.Context, name string) error {
	return f.write(func() error { return f.Bucket.Delete(ctx, name) })
}

// memBucket is a Bucket in memory.
type memBucket struct {
	mu            sync.Mutex
	objects       map[string][]byte
	unconditional bool
}

func newMemBucket() *memBucket { return &memBucket{objects: make(map[string][]byte)} }

func (m *memBucket) String() string { return "bucket" }

func (m *memBucket) Create(_ context.Context, name string, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.objects[name]; ok && !m.unconditional {
		return fs.ErrExist
	}
	m.objects[name] = slices.Clone(data)
	return nil
}

func (m *memBucket) Delete(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, name)
	return nil
}

func (m *memBucket) Get(_ context.Context, name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if data, ok := m.objects[name]; ok {
		return slices.Clone(data), nil
	}
	return nil, fs.ErrNotExist
}

func (m *memBucket) Sizes(context.Context) (map[string]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sizes := make(map[string]int64)
	for name, data := range m.objects {
		sizes[name] = int64(len(data))
	}
	return sizes, nil
}

func (m *memBucket) names(part string) []string { return matching(m.objects, part) }

func matching[V any](objects map[string]V, part string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(objects)), func(name string) bool { return !strings.Contains(name, part) })
}

// server is a store with a shipper, whose steps the test takes.
type server struct {
	*testing.T
	*Shipper
	keeper *keeper
	clock  *atomic.Int64
	states map[int64]string // by revision
}

func newServer(t *testing.T, bucket objstore.Bucket, name string) *server {
	s := &server{T: t, clock: new(atomic.Int64), states: make(map[int64]string)}
	s.clock.Store(1_800_000_000)
	now := func() time.Time { return time.Unix(s.clock.Load(), 999_999_999) }
	tap := NewTap(new(memlog.Disk).Open(func(eventlog.Position) {}), 8<<10)
	st, err := store.Open(t.Context(), tap, store.Options{Logger: testaid.NoLog(), Now: now, Pipeline: pipelineOf(tap)})
	testaid.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = st.Run(t.Context(), store.Listener{}) })
	t.Cleanup(running.Wait)
	s.restart(Options{
		Bucket: bucket, Interval: time.Nanosecond, LazyInterval: time.Hour, Retention: 36 * time.Hour, Store: st, Tap: tap, Server: name,
		Name: func(context.Context) (string, error) { return name, nil }, Leads: func() (bool, error) { return true, nil },
		Now: now, Log: testaid.NoLog(),
	})
	return s
}

// restart replaces the shipper, which forgets all that is not in the bucket.
func (s *server) restart(opt Options) {
	opt.Metrics = NewMetrics(nil)
	s.Shipper = NewShipper(opt)
	s.keeper = &keeper{Shipper: s.Shipper}
}

func (s *server) put(key, value string) int64 {
	s.Helper()
	s.remember()
	s.clock.Add(1)
	resp, err := s.Store.Put(s.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	testaid.Must(s.T, err)
	s.states[resp.Header.Revision] = s.live()
	return resp.Header.Revision
}

// remember updates the state of the current revision, if that is one from put.
func (s *server) remember() {
	if revision, _ := s.Store.Revision(); s.states[revision] != "" {
		s.states[revision] = s.live()
	}
}

func (s *server) compact() {
	s.Helper()
	revision, _ := s.Store.Revision()
	_, err := s.Store.Compact(s.Context(), &pb.CompactionRequest{Revision: revision, Physical: true})
	testaid.Must(s.T, err)
}

func (s *server) flush() error {
	_, err := s.step(s.Context(), true, true)
	return err
}

// sync ships everything, and does the maintenance.
func (s *server) sync() {
	s.Helper()
	testaid.Must(s.T, s.flush())
	testaid.Must(s.T, s.keeper.round(s.Context()))
}

func (s *server) live() string {
	s.Helper()
	src, _, err := s.Store.ExportLive(s.Context())
	testaid.Must(s.T, err)
	return dump(s.T, src)
}

// dump describes and closes a source.
func dump(t *testing.T, src snapshot.Source) string {
	t.Helper()
	state := src.State()
	users, roles := state.Auth.Accounts()
	text := fmt.Sprintln(state.Revision, state.Leases, users, roles)
	_, err := digest(t.Context(), src, func(r *eventlog.Record) error {
		text += fmt.Sprintf("%s=%s %v %d %d %d %d\n", r.Key, r.Value, r.Revision, r.CreateRevision, r.Version, r.Lease, r.Time)
		return nil
	})
	testaid.Must(t, errors.Join(err, src.Close()))
	return text
}

func read(t *testing.T, bucket objstore.Bucket, keys agekey.Keys, q Query) (*Source, error) {
	b, err := Open(t.Context(), bucket, keys)
	if err != nil {
		return nil, err
	}
	return b.Read(t.Context(), q)
}

func (s *server) expect(q Query, want string) {
	s.Helper()
	src, err := read(s.T, s.Bucket, s.Keys, q)
	testaid.Must(s.T, err)
	if got := dump(s.T, src); got != want {
		s.Fatalf("%+v restores\n%swant\n%s", q, got, want)
	}
}

func (s *server) expectReasons(want ...string) {
	s.Helper()
	b, err := Open(s.Context(), s.Bucket, s.Keys)
	testaid.Must(s.T, err)
	timelines, err := b.Timelines(s.Context())
	testaid.Must(s.T, err)
	var got []string
	for _, t := range timelines {
		got = append(got, t.Reason)
	}
	if !slices.Equal(got, want) {
		s.Fatalf("the timelines began with %q, want %q", got, want)
	}
}

func expectError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func pipelineOf(tap *Tap) pipeline.Log { return tap.Pipeline(pipeline.Synchronous{Log: tap.Log}) }
