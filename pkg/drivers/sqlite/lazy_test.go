package sqlite_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite/internal/faultvfs"
)

const (
	lazyPrefix     = "/registry/events/"
	ordinaryPrefix = "/registry/pods/"
)

// lazyServer is a store with lazy sync on a disk that can fail. Each put creates a key, so the
// keys show which revisions have survived.
type lazyServer struct {
	*store.Store
	dir   string
	disk  *faultvfs.Disk
	local *sqlite.Log
	stop  func()

	mu    sync.Mutex
	acked promise // mu
}

// promise has the newest revisions that clients know of.
type promise struct{ ordinary, seen int64 }

func startLazy(t *testing.T) *lazyServer {
	t.Helper()
	s := &lazyServer{dir: temp(t)}
	s.disk = faultvfs.New(s.dir)
	var err error
	s.local, err = sqlite.Open(t.Context(), sqlite.Options{Dir: s.dir, Logger: testaid.NoLog()})
	testaid.Must(t, err)
	s.disk.SyncDir()
	log := writebehind.NewJournaled(s.local)
	testaid.Must(t, log.SyncLazily(t.Context(), time.Hour))
	s.Store, err = store.Open(t.Context(), log, store.Options{Logger: testaid.NoLog(), Sync: log.Sync, CacheBytes: 1})
	testaid.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = s.Run(ctx, store.Listener{}) }) // the disk may fail
	s.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		_ = log.Close()
		s.disk.Remove()
	})
	t.Cleanup(s.stop)
	return s
}

func (s *lazyServer) put(ctx context.Context, prefix string, size int) error {
	key := fmt.Append(nil, prefix, rand.Int64()) // unseeded: it only has to be new
	resp, err := s.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(strings.Repeat("v", size))})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.acked.seen, _ = s.Revision(); err == nil && prefix == ordinaryPrefix {
		s.acked.ordinary = max(s.acked.ordinary, resp.Header.Revision)
	}
	return err
}

// work does everything that syncs, until the first error.
func (s *lazyServer) work(ctx context.Context) error {
	compact := func() error {
		revision, _ := s.Revision()
		_, err := s.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true})
		return err
	}
	for _, step := range []func() error{compact, s.local.RestartWAL, compact, func() error { return s.Defragment(ctx) }} {
		for i, prefix := range []string{lazyPrefix, ordinaryPrefix, ordinaryPrefix, ordinaryPrefix, lazyPrefix, lazyPrefix} {
			if err := s.put(ctx, prefix, 1+1500*i); err != nil {
				return err
			}
		}
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// keptBy opens dir without lazy sync, and checks the promise.
func (p promise) keptBy(ctx context.Context, dir string, powerCut bool) error {
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		return err
	}
	defer log.Close()
	s, err := store.Open(ctx, log, store.Options{Logger: testaid.NoLog()})
	if err != nil {
		return err
	}
	all, err := s.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return err
	}
	newest := int64(1)
	for _, kv := range all.Kvs {
		newest = max(newest, kv.ModRevision)
	}
	revision, compacted := s.Revision()
	if all.Count != newest-1 || newest < p.ordinary ||
		powerCut && (revision != newest+bump.Lazy || compacted != revision) ||
		!powerCut && (newest < p.seen || revision != newest) {
		return fmt.Errorf("%d keys up to revision %d, at revision %d, compacted at %d; promised %+v", all.Count, newest, revision, compacted, p)
	}
	return nil
}

// outage is a moment at which the power may fail.
type outage struct {
	promise
	ops            []faultvfs.Op
	journal, spill []byte // the disk does not see these
}

func (s *lazyServer) outage() (o outage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o.promise, o.ops = s.acked, s.disk.Ops()
	o.journal, _ = os.ReadFile(filepath.Join(s.dir, layout.Journal)) // there is none at first
	o.spill, _ = os.ReadFile(filepath.Join(s.dir, layout.Lazy))      // a missing one is a possible outcome
	return o
}

// leave writes what the outage may leave into dir. Each sector of the spill may be as in older.
func (o outage) leave(dir string, older []byte, random *rand.Rand) (*faultvfs.State, error) {
	spill := make([]byte, len(o.spill))
	copy(spill, older)
	for at := 0; at < len(spill); at += 512 {
		if random.IntN(10) > 0 {
			copy(spill[at:min(at+512, len(spill))], o.spill[at:])
		}
	}
	replay := faultvfs.NewReplay(o.ops)
	for replay.Next() {
	}
	return &replay.State, errors.Join(replay.PowerCut(dir, random),
		os.WriteFile(filepath.Join(dir, layout.Journal), o.journal, 0o600), os.WriteFile(filepath.Join(dir, layout.Lazy), spill, 0o600))
}

// TestLazyStallAndPowerCut holds up each fsync until heartbeats and reads have succeeded. Then
// it cuts the power at each of these moments, and again during the recovery.
func TestLazyStallAndPowerCut(t *testing.T) {
	defer faultvfs.Install()()
	for name, onDisk := range map[string]bool{"memory": false, "disk": true} {
		t.Run(name, func(t *testing.T) {
			if onDisk {
				sqlite.SpillToDisk(t)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			s := startLazy(t)
			var outages []outage
			s.disk.BeforeSync(func() {
				_, grantErr := s.LeaseGrant(ctx, 0, 60)
				_, readErr := s.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
				if err := errors.Join(grantErr, readErr, s.put(ctx, lazyPrefix, 500), s.Fence(ctx)); err != nil {
					t.Errorf("during an fsync: %v", err)
				}
				outages = append(outages, s.outage())
			})
			testaid.Must(t, s.work(ctx))
			s.disk.BeforeSync(nil)
			s.stop()
			testaid.Must(t, s.acked.keptBy(ctx, s.dir, false))

			forEach(t, 10*len(outages), func(t *testing.T, i int, random *rand.Rand) error {
				o, dir, again := outages[i/10], temp(t), temp(t)
				state, err := o.leave(dir, outages[random.IntN(i/10+1)].spill, random)
				if err != nil {
					return err
				}
				o.spill, _ = os.ReadFile(filepath.Join(dir, layout.Lazy))
				disk := faultvfs.New(dir)
				defer disk.Remove()
				var syncs []int
				var journals [][]byte
				disk.BeforeSync(func() {
					journal, _ := os.ReadFile(filepath.Join(dir, layout.Journal)) // the recovery removes it
					syncs, journals = append(syncs, disk.Len()), append(journals, journal)
				})
				if err := o.keptBy(t.Context(), dir, true); err != nil {
					return likeDamage(err, dir, state)
				}
				at := random.IntN(len(syncs))
				o.ops, o.journal = disk.Ops()[:syncs[at]], journals[at]
				if state, err = o.leave(again, o.spill, random); err != nil {
					return err
				}
				defer faultvfs.New(again).Remove()
				return likeDamage(o.keptBy(t.Context(), again, true), again, state)
			})
		})
	}
}

// TestLazyDiskFailure: if the disk fails at any operation, the process ends as with kill -9. The
// next one has all that clients have seen, at the same revision.
func TestLazyDiskFailure(t *testing.T) {
	sqlite.NeedSharedMemory(t)
	defer faultvfs.Install()()
	s := startLazy(t)
	first := s.disk.Len()
	testaid.Must(t, s.work(t.Context()))
	ops := s.disk.Len() - first
	s.stop()
	forEach(t, ops, func(t *testing.T, i int, random *rand.Rand) error {
		s := startLazy(t)
		s.disk.Fail(first+i, faultvfs.Faults(faultvfs.Sync)[random.IntN(4)], true)
		_ = s.work(t.Context()) // the promise says what has succeeded
		s.stop()
		defer faultvfs.New(s.dir).Remove()
		return s.acked.keptBy(t.Context(), s.dir, false)
	})
}

// TestSpill: the spill is bounded, wraps around, erases what the database has, and gives the rest
// to the next Open.
func TestSpill(t *testing.T) {
	sqlite.NeedSharedMemory(t)
	defer faultvfs.Install()()
	s := newSession(temp(t))
	defer s.disk.Remove()
	testaid.Must(t, s.open())
	testaid.Must(t, s.log.BeginSpill(t.Context()))
	fill := func(want int) {
		for b := s.model.next(1, 1<<20); len(s.model.batches) <= want && s.log.Spill(b) != nil; b = s.model.next(1, 1<<20) {
			s.model.take(b)
		}
		if len(s.model.batches) != want {
			t.Fatalf("%d batches of 1 MiB were spilled, want %d", len(s.model.batches), want)
		}
	}
	fill(7)
	testaid.Must(t, s.log.AppendAll(t.Context(), &s.model.batches[0], &s.model.batches[1]))
	fill(9)
	testaid.Must(t, s.log.Append(t.Context(), &s.model.batches[2]))
	testaid.Must(t, s.log.Defragment(t.Context(), eventlog.Erase))
	path := s.log.SpillPath()
	content, err := os.ReadFile(path)
	if err != nil || strings.Contains(string(content), string(s.model.batches[2].Records[0].Key)) {
		t.Errorf("the spill was not erased: %v", err)
	}
	testaid.Must(t, s.close())
	testaid.Must(t, s.open())
	testaid.Must(t, s.close())
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the spill remains: %v", err)
	}
}
