package continuous

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logtest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

// memTarget restores into an empty log.
type memTarget struct {
	eventlog.Log
	revision int64
	batches  []*eventlog.Batch
}

func (*memTarget) Check(context.Context) error                     { return nil }
func (m *memTarget) Begin(context.Context) (datalog.Import, error) { return m, nil }
func (*memTarget) Base() (eventlog.Position, int64)                { return 0, 0 }
func (*memTarget) Abort() error                                    { return nil }

func (m *memTarget) Add(_ context.Context, r *eventlog.Record, id *eventlog.BatchID) error {
	if id != nil {
		m.batches = append(m.batches, &eventlog.Batch{ID: *id, Base: r.Position - 1})
	}
	last, own := m.batches[len(m.batches)-1], *r
	own.Key, own.Value = []byte(string(r.Key)), []byte(string(r.Value))
	last.Records = append(last.Records, own)
	return nil
}

func (m *memTarget) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := m.Log.Load(ctx, fn)
	head.Revision = m.revision
	return head, err
}

func (m *memTarget) Finish(ctx context.Context, head eventlog.Head) (err error) {
	m.revision = head.Revision
	for _, b := range m.batches {
		err = errors.Join(err, m.Append(ctx, b))
	}
	return err
}

// replacement returns a server with a state of the backup of s.
func (s *server) replacement(q Query) *server {
	ctx, opt := s.Context(), s.Options
	b, err := Open(ctx, s.Bucket, s.Keys)
	testaid.Must(s.T, err)
	src, err := b.Read(ctx, q)
	testaid.Must(s.T, err)
	name, err := b.RestoredName(ctx)
	testaid.Must(s.T, err)
	log := &memTarget{Log: new(memlog.Disk).Open(func(eventlog.Position) {})}
	target := src.Seeding(log, name, &opt.Seed)
	_, err = snapshot.Copy(ctx, datalog.NewSink(target, datalog.Options{BumpRevision: bump.Restore}), src, nil)
	testaid.Must(s.T, errors.Join(err, src.Close()))
	opt.Name = func(context.Context) (string, error) { return name, nil }
	opt.Tap = NewTap(log, 8<<10)
	opt.Store, err = store.Open(ctx, opt.Tap, store.Options{Logger: testaid.NoLog(), Now: opt.Now, Pipeline: pipelineOf(opt.Tap)})
	testaid.Must(s.T, err)
	var running sync.WaitGroup
	running.Go(func() { _ = opt.Store.Run(ctx, store.Listener{}) })
	s.Cleanup(running.Wait)
	next := &server{T: s.T, clock: s.clock, states: make(map[int64]string)}
	next.restart(opt)
	return next
}

func TestRestoredDataNeedsNoFullCopy(t *testing.T) {
	s, m := filled(t)
	for i := range int64(3) {
		s = s.replacement(Query{})
		s.put("key0", fmt.Sprint("before the timeline began ", i))
		testaid.Must(t, s.flush())
		_, err := s.Store.LeaseGrant(t.Context(), i+1, 60)
		testaid.Must(t, err)
		_, err = s.Store.ChangeAuth(t.Context(), func(a *auth.State) ([]eventlog.Record, error) { return a.AddUser(fmt.Sprint(i), nil, true) })
		testaid.Must(t, err)
		s.put(fmt.Sprint("new", i), "")
		s.remember()
		_, err = s.Store.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte(fmt.Sprint("key", 2-i))})
		testaid.Must(t, errors.Join(err, s.flush()))
		s.expect(Query{}, s.live())
		for revision, want := range s.states {
			s.expect(Query{Revision: revision}, want)
		}
	}
	b, err := Open(t.Context(), m, s.Keys)
	testaid.Must(t, err)
	all, err := b.Status(t.Context())
	if testaid.Must(t, err); len(all) != 4 || !all[3].Restorable() || all[3].Problem != "" || len(all[3].FullCopies) > 0 {
		t.Fatalf("%+v", all)
	}

	name := m.names("t00000002-log-")[1]
	saved := m.objects[name]
	delete(m.objects, name)
	_, err = read(t, m, s.Keys, Query{})
	expectError(t, err, "the state of timeline 2 that it was restored from is missing")
	m.objects[name] = saved

	s.sync()
	s.expect(Query{}, s.live())
}

func TestParentReplacesDamagedCopy(t *testing.T) {
	for _, part := range []string{"", "-p1.0", "-p1"} { // all objects of the copy, a part, the manifest
		s, m := filled(t)
		for _, prefix := range []string{"t00000002-full-", "t00000003-full-"} { // the second needs both parents
			s = s.replacement(Query{})
			for _, key := range []string{"before", "the copy"} {
				s.put(key, prefix)
				testaid.Must(t, s.flush())
			}
			s.sync()
			s.put("after", prefix)
			testaid.Must(t, s.flush())
			for _, name := range m.names(prefix) {
				if strings.HasSuffix(name, part) {
					delete(m.objects, name)
				}
			}
			src, err := read(t, m, s.Keys, Query{})
			testaid.Must(t, err)
			if got := dump(t, src); got != s.live() || len(src.Warnings) != 1 || !strings.Contains(src.Warnings[0], "earlier timeline") {
				t.Fatalf("without %s*%s: warnings %q, and\n%s", prefix, part, src.Warnings, got)
			}
			for revision, want := range s.states {
				s.expect(Query{Revision: revision}, want)
			}
		}
		for _, name := range m.names("t00000003-") {
			delete(m.objects, name)
		}
		_, err := read(t, m, s.Keys, Query{}) // the parent alone is not the newest state
		expectError(t, err, "no complete full copy")
	}
}

func TestEarlierStateNeedsNoFullCopy(t *testing.T) {
	for revision := range int64(7) {
		s, _ := filled(t)
		s = s.replacement(Query{Revision: revision + 2})
		s.put("new", "")
		testaid.Must(t, s.flush())
		s.expect(Query{}, s.live())
	}
}

func TestStopBeforeFullCopyLosesNothing(t *testing.T) {
	s, m := filled(t)
	s = s.replacement(Query{})
	s.put("important", "")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opt, steps := s.Options, 0
	opt.Bucket = &hooked{m, func(name string, size int) error {
		if size > 0 && strings.Contains(name, "-full-") {
			return errInjected
		}
		return nil
	}}
	opt.Leads = func() (bool, error) {
		if steps++; steps == 10 { // the time for the shutdown is over
			cancel()
		}
		return true, nil
	}
	opt.Interval = time.Hour // so that Run sees finish before its next step
	s.restart(opt)
	testaid.Must(t, s.flush())
	finish := make(chan struct{})
	close(finish)
	if !s.Shipper.Run(ctx, finish) {
		t.Error("the shutdown reports lost changes")
	}
	s.expect(Query{}, s.live())
}

func TestSeedOfAnotherBackupIsIgnored(t *testing.T) {
	s, _ := filled(t)
	s = s.replacement(Query{})
	_, other := filled(t)
	s.Bucket = other
	s.restart(s.Options)
	if testaid.Must(t, s.flush()); s.hasParent {
		t.Error("the timeline builds on other data")
	}
}

func TestWritesShippedAfterRestoreAreReported(t *testing.T) {
	for _, tt := range []struct {
		query      Query
		late, want bool
	}{{Query{}, true, true}, {Query{}, false, false}, {Query{Revision: 4}, false, false}} {
		old, _ := filled(t)
		s := old.replacement(tt.query)
		if tt.late {
			old.put("late", "")
			testaid.Must(t, old.flush())
		}
		logger, logged := logtest.NewNullLogger()
		s.Shipper.Log = logrus.NewEntry(logger)
		s.sync()
		got := slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool {
			return strings.Contains(e.Message, "after this data was restored") && strings.Contains(e.Message, "--timeline=1")
		})
		if got != tt.want {
			t.Errorf("%+v: reported: %t", tt, got)
		}
	}
}
