package datalog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/snapshot/snapshottest"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

type memory = snapshottest.Source

// history is a store with random changes, and a list of them.
type history struct {
	*store.Store
	events []*mvccpb.Event
}

func newHistory(t testing.TB) *history {
	t.Helper()
	h := &history{}
	s, err := store.Open(t.Context(), new(memlog.Disk).Open(nil), store.Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	h.Store = s
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- s.Run(ctx, store.Listener{OnApply: func(a store.Applied) { h.events = append(h.events, a.Events...) }})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return h
}

// source returns the data as a compaction leaves it: of each key the newest version at or
// below its revision, and a tombstone only exactly at that revision.
func (h *history) source() *memory {
	current, compacted := h.Revision()
	m := &memory{Summary: mvcc.State{Revision: current, Compacted: max(0, compacted), Auth: *h.Auth()}}
	for _, l := range h.Leases() {
		m.Summary.Leases = append(m.Summary.Leases, mvcc.Lease{ID: l.ID, TTL: l.TTL})
	}
	sub, last := int64(0), int64(0)
	for i, e := range h.events {
		if sub++; e.Kv.ModRevision != last {
			sub, last = 0, e.Kv.ModRevision
		}
		deleted := e.Type == mvccpb.Event_DELETE
		superseded := slices.ContainsFunc(h.events[i+1:], func(o *mvccpb.Event) bool {
			return string(o.Kv.Key) == string(e.Kv.Key) && o.Kv.ModRevision <= compacted
		})
		if superseded || deleted && last < compacted {
			continue
		}
		r := eventlog.Record{Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: last, Sub: sub}, Key: e.Kv.Key}
		if !deleted {
			r.Kind, r.Value = eventlog.KindPut, e.Kv.Value
			r.CreateRevision, r.Version, r.Lease = e.Kv.CreateRevision, e.Kv.Version, e.Kv.Lease
		}
		m.Log = append(m.Log, r)
	}
	return m
}

// happen makes n random changes.
func (h *history) happen(t *rapid.T, n int) {
	ctx := context.Background()
	key := func() []byte { return []byte{'a' + byte(rapid.IntRange(0, 5).Draw(t, "key"))} }
	lease := func() int64 { return int64(rapid.IntRange(0, 2).Draw(t, "lease")) }
	put := func() *pb.PutRequest {
		return &pb.PutRequest{Key: key(), Value: rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(t, "value")}
	}
	for range n {
		var err error
		switch rapid.IntRange(0, 10).Draw(t, "what") {
		case 0, 1, 2:
			_, err = h.Put(ctx, put())
		case 3:
			r := put()
			if r.Lease = lease(); r.Lease > 0 {
				_, _ = h.LeaseGrant(ctx, r.Lease, 100+r.Lease) // the lease may exist already
			}
			_, err = h.Put(ctx, r)
		case 4, 5:
			_, err = h.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key()})
		case 6:
			_, err = h.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(), RangeEnd: []byte{0}})
		case 7:
			deleted, created := key(), put()
			ops := []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: deleted}}}}
			if string(deleted) != string(created.Key) {
				ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: created}})
			}
			_, err = h.Txn(ctx, &pb.TxnRequest{Success: ops})
		case 8:
			_, _ = h.LeaseRevoke(ctx, lease()) // the lease may not exist
		case 9:
			current, compacted := h.Revision()
			if next := current - int64(rapid.IntRange(0, 5).Draw(t, "age")); next > compacted && next > 0 {
				_, err = h.Compact(ctx, &pb.CompactionRequest{Revision: next})
			}
		case 10:
			_, _ = h.ChangeAuth(ctx, func(s *auth.State) ([]eventlog.Record, error) { return s.AddUser(string(key()), key(), false) }) // the user may exist already
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// equal compares everything in two stores that clients can see.
func equal(t rapid.TB, want, got *store.Store) {
	t.Helper()
	ctx := context.Background()
	current, compacted := want.Revision()
	if c, p := got.Revision(); c != current || p != compacted {
		t.Fatalf("revision %d, compacted %d; want %d, %d", c, p, current, compacted)
	}
	sameGrant := func(a, b store.Lease) bool { return a.ID == b.ID && a.TTL == b.TTL && a.Owner == b.Owner } // a copy has other seqs
	if !slices.EqualFunc(want.Leases(), got.Leases(), sameGrant) {
		t.Fatalf("leases %v, want %v", got.Leases(), want.Leases())
	}
	for _, l := range want.Leases() {
		keys := &pb.LeaseTimeToLiveRequest{ID: l.ID, Keys: true}
		if a, b := want.LeaseTimeToLive(keys).Keys, got.LeaseTimeToLive(keys).Keys; !slices.EqualFunc(a, b, bytes.Equal) {
			t.Fatalf("keys of lease %d: %q, want %q", l.ID, b, a)
		}
	}
	users, _ := want.Auth().Messages()
	if got, _ := got.Auth().Messages(); fmt.Sprint(got) != fmt.Sprint(users) || want.Auth().Revision() != int64(len(users))+1 {
		t.Fatalf("users %v, want %v", got, users)
	}
	for rev := max(1, compacted); rev <= current; rev++ {
		a, errA := want.HashKV(ctx, rev)
		b, errB := got.HashKV(ctx, rev)
		if a != b || errA != nil || errB != nil {
			t.Fatalf("HashKV at %d: %+v, %v; want %+v, %v", rev, b, errB, a, errA)
		}
		r := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev}
		kvA, errA := want.Range(ctx, r)
		kvB, errB := got.Range(ctx, r)
		if errA != nil || errB != nil || !proto.Equal(kvA, kvB) {
			t.Fatalf("range at %d: %v, %v; want %v, %v", rev, kvB, errB, kvA, errA)
		}
	}
}

// open opens a store on a log, and runs its compactions.
func open(t rapid.TB, log eventlog.Log) *store.Store {
	t.Helper()
	s, err := store.Open(context.Background(), log, store.Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// sink returns a sink for the data in dir.
func sink(t testing.TB, dir string, replace bool) *datalog.Sink {
	t.Helper()
	return datalog.NewSink(target(t, dir, driver.ClusterConfig{}, replace), datalog.Options{})
}

// raised returns a sink that raises the revision.
func raised(t testing.TB, dir string, by int64) *datalog.Sink {
	t.Helper()
	return datalog.NewSink(target(t, dir, driver.ClusterConfig{}, false), datalog.Options{BumpRevision: by})
}

// target returns a target for the data directory dir. If there is a cluster, dir belongs
// to its node a.
func target(t testing.TB, dir string, cluster driver.ClusterConfig, replace bool) datalog.Target {
	t.Helper()
	to, err := datadir.Place(dir).Target(&driver.Config{Name: "a", Cluster: cluster}, replace)
	if err != nil {
		t.Fatal(err)
	}
	return to
}

func openSQLite(t rapid.TB, dir string) *sqlite.Log {
	t.Helper()
	log, err := sqlite.Open(context.Background(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	return log
}

func closeLog(t rapid.TB, log eventlog.Log) {
	t.Helper()
	if err := log.Close(); err != nil {
		t.Error(err)
	}
}

// TestSame makes random changes and a log of them. The log must have all data, and must
// accept further changes.
func TestSame(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		h := newHistory(t)
		h.happen(rt, rapid.IntRange(0, 40).Draw(rt, "n"))
		src := h.source()
		dir := t.TempDir()
		if _, err := snapshot.Copy(t.Context(), sink(t, dir, false), src, nil); err != nil {
			rt.Fatal(err)
		}
		log := openSQLite(rt, dir)
		defer closeLog(rt, log)
		got := open(rt, log)
		equal(rt, h.Store, got)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- got.Run(ctx, store.Listener{}) }()
		next := &history{Store: got}
		next.happen(rt, 5)
		if current, _ := got.Revision(); current > 1 {
			if _, err := got.Compact(ctx, &pb.CompactionRequest{Revision: current, Physical: true}); err != nil && !errors.Is(err, store.ErrCompacted) {
				rt.Error(err)
			}
		}
		cancel()
		if err := <-done; err != nil {
			rt.Error(err)
		}
	})
}

// put is a version of a key.
func put(main, sub int64, key, value string) eventlog.Record {
	return eventlog.Record{
		Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: main, Sub: sub}, CreateRevision: main, Version: 1, Key: []byte(key), Value: []byte(value),
	}
}

// many has a revision with a thousand changes among small ones. No record has its newest
// revision.
func many() *memory {
	m := &memory{Summary: mvcc.State{Revision: 5000, Leases: []mvcc.Lease{{ID: 7, TTL: 60}}}}
	var err error
	m.Summary.Auth, err = auth.Load(true, 9, []*authpb.User{{Name: []byte("root"), Roles: []string{"root", "r"}}, {Name: []byte("u")}}, []*authpb.Role{{Name: []byte("r")}})
	if err != nil {
		panic(err)
	}
	for main := int64(2); main < 3000; main++ {
		m.Log = append(m.Log, put(main, 0, fmt.Sprint("key", main), "v"))
		for sub := int64(1); main == 1500 && sub < 1300; sub++ {
			m.Log = append(m.Log, put(main, sub, fmt.Sprint("more", sub), "v"))
		}
	}
	return m
}

func TestBatches(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := snapshot.Copy(t.Context(), sink(t, dir, false), many(), nil); err != nil {
		t.Fatal(err)
	}
	log := openSQLite(t, dir)
	defer closeLog(t, log)
	if current, _ := open(t, log).Revision(); current != 5000 {
		t.Errorf("revision %d", current)
	}
	batches, err := log.Tail(t.Context(), 0, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	ended := map[int64]bool{}
	for i, b := range batches {
		last := int64(0)
		for _, r := range b.Records {
			if r.Revision.Main != last && ended[r.Revision.Main] {
				t.Errorf("batch %d has a part of revision %d", i, r.Revision.Main)
			}
			ended[last], last = last != 0, r.Revision.Main
		}
		ended[last] = true
	}
	if len(batches) < 3 || len(batches) > 6 {
		t.Errorf("%d batches", len(batches))
	}
}

// tree returns the names and contents of the files in dir.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func same(a, b map[string]string) bool {
	if len(a) != len(b) {
		return false
	}
	for name := range a {
		if a[name] != b[name] {
			return false
		}
	}
	return true
}

// TestDeterministic: the same snapshot makes the same files.
func TestDeterministic(t *testing.T) {
	t.Parallel()
	var files [2]string
	for i := range files {
		dir := t.TempDir()
		if _, err := snapshot.Copy(t.Context(), sink(t, dir, false), many(), nil); err != nil {
			t.Fatal(err)
		}
		files[i] = tree(t, dir)[filepath.Join(dir, layout.Database)]
	}
	if files[0] != files[1] || files[0] == "" {
		t.Errorf("the files differ; they have %d and %d bytes", len(files[0]), len(files[1]))
	}
}

// TestNothingChanged: after a refusal or a failure everything is as before.
func TestNothingChanged(t *testing.T) {
	t.Parallel()
	filled := t.TempDir()
	if _, err := snapshot.Copy(t.Context(), sink(t, filled, false), many(), nil); err != nil {
		t.Fatal(err)
	}
	before := tree(t, filled)
	if _, err := snapshot.Copy(t.Context(), sink(t, filled, false), many(), nil); !errors.Is(err, datalog.ErrExists) {
		t.Errorf("over data: %v", err)
	}
	bad := many()
	bad.Log = append(bad.Log, put(4000, 0, "", ""))
	if _, err := snapshot.Copy(t.Context(), sink(t, filled, true), bad, nil); !errors.Is(err, snapshot.ErrInvalid) {
		t.Errorf("what is no history: %v", err)
	}
	if !same(before, tree(t, filled)) {
		t.Error("the data has changed")
	}
	absent := filepath.Join(t.TempDir(), "absent")
	if _, err := snapshot.Copy(t.Context(), sink(t, absent, false), bad, nil); !errors.Is(err, snapshot.ErrInvalid) {
		t.Errorf("what is no history: %v", err)
	}
	if _, err := os.Stat(absent); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a directory was made: %v", err)
	}
	if err := sink(t, absent, false).Check(t.Context()); err != nil {
		t.Errorf("Check of a place that is free: %v", err)
	}
	if _, err := os.Stat(absent); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Check has made a directory: %v", err)
	}
	if err := sink(t, filled, false).Check(t.Context()); !errors.Is(err, datalog.ErrExists) {
		t.Errorf("Check of data: %v", err)
	}
	log := openSQLite(t, filled)
	if err := sink(t, filled, true).Check(t.Context()); !errors.Is(err, datalog.ErrInUse) {
		t.Errorf("Check of a database that is open: %v", err)
	}
	if _, err := snapshot.Copy(t.Context(), sink(t, filled, true), many(), nil); !errors.Is(err, datalog.ErrInUse) {
		t.Errorf("over a database that is open: %v", err)
	}
	closeLog(t, log)
	if !same(before, tree(t, filled)) {
		t.Error("the data has changed")
	}
}

// TestLimits: data that a store could not continue is refused, also in a dry run.
func TestLimits(t *testing.T) {
	t.Parallel()
	const most = 1 << 62
	lease := func(id, ttl int64) *memory {
		return &memory{Summary: mvcc.State{Revision: 9, Leases: []mvcc.Lease{{ID: id, TTL: ttl}}}}
	}
	old := put(5, 0, "k", "")
	old.Version = most + 1
	for name, c := range map[string]struct {
		src  *memory
		bump int64
		want string
	}{
		"revision":          {&memory{Summary: mvcc.State{Revision: most + 1}}, 0, "revision 4611686018427387905"},
		"raised":            {&memory{Summary: mvcc.State{Revision: 9}}, most - 8, "cannot be raised"},
		"raised to the end": {&memory{Summary: mvcc.State{Revision: 9}}, math.MaxInt64 - 9, "cannot be raised"},
		"version":           {&memory{Summary: mvcc.State{Revision: 9}, Log: []eventlog.Record{old}}, 0, "version 4611686018427387905"},
		"lease without id":  {lease(0, 60), 0, "no id"},
		"lease without TTL": {lease(1, 0), 0, "TTL of 0"},
		"lease for ever":    {lease(-1, 9_000_000_001), 0, "TTL of 9000000001"},
	} {
		dir := filepath.Join(t.TempDir(), "a", "b")
		sink := raised(t, dir, c.bump)
		for _, to := range []snapshot.Sink{sink.DryRun(), sink} {
			if _, err := snapshot.Copy(t.Context(), to, c.src, nil); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
		}
		if _, err := os.Stat(filepath.Dir(dir)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: something was made: %v", name, err)
		}
	}
	dir := t.TempDir()
	sink := raised(t, dir, most-9)
	if _, err := snapshot.Copy(t.Context(), sink, lease(-1, snapshot.MaxTTL), nil); err != nil {
		t.Fatal(err)
	}
	if current, compacted := sink.Revision(); current != most || compacted != most {
		t.Errorf("revision %d, compacted %d", current, compacted)
	}
}

func TestReplace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := &memory{Summary: mvcc.State{Revision: 9}, Log: []eventlog.Record{put(9, 0, "old", "v")}}
	for _, src := range []*memory{first, many()} {
		if _, err := snapshot.Copy(t.Context(), sink(t, dir, true), src, nil); err != nil {
			t.Fatal(err)
		}
		log := openSQLite(t, dir)
		if current, _ := open(t, log).Revision(); current != src.Summary.Revision {
			t.Errorf("revision %d, want %d", current, src.Summary.Revision)
		}
		closeLog(t, log)
	}
}

func TestBump(t *testing.T) {
	t.Parallel()
	src, dir := many(), t.TempDir()
	src.Summary.Alarms = []mvcc.Alarm{{Member: 3, Alarm: int32(pb.AlarmType_NOSPACE)}, {Member: 4, Alarm: int32(pb.AlarmType_CORRUPT)}}
	sink := raised(t, dir, 1000)
	if _, err := snapshot.Copy(t.Context(), sink, src, nil); err != nil {
		t.Fatal(err)
	}
	log := openSQLite(t, dir)
	defer closeLog(t, log)
	s := open(t, log)
	if current, compacted := s.Revision(); current != 6000 || compacted != 6000 {
		t.Errorf("revision %d, compacted %d; want 6000 for both", current, compacted)
	}
	if n := s.Keys(); n != len(src.Log) {
		t.Errorf("%d keys, want %d", n, len(src.Log))
	}
	alarms := s.Alarms()
	if len(alarms) != 1 || alarms[0].MemberID != 4 || len(sink.Dropped()) != 1 || sink.Dropped()[0].Member != 3 {
		t.Errorf("alarms %v, without %v", alarms, sink.Dropped())
	}
}

// cancelling is a source that is interrupted by a signal.
type cancelling struct {
	*memory
	cancel func()
}

func (c *cancelling) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	n := 0
	return c.memory.Records(ctx, func(r *eventlog.Record) error {
		if n++; n == 2000 {
			c.cancel()
		}
		return fn(r)
	})
}

// TestPostgres imports into a schema several times.
func TestPostgres(t *testing.T) {
	t.Parallel()
	db := pgtest.ForTest(t)
	url := db.URL("postgres")
	h := newHistory(t)
	inPostgres := func(replace bool) *datalog.Sink {
		to, err := postgres.Place(url).Target(&driver.Config{Logger: testaid.NoLog()}, replace)
		if err != nil {
			t.Fatal(err)
		}
		return datalog.NewSink(to, datalog.Options{})
	}
	copyTo := func(src snapshot.Source, replace bool) error {
		_, err := snapshot.Copy(t.Context(), inPostgres(replace), src, nil)
		return err
	}
	openPostgres := func() *postgres.Log {
		log, err := postgres.Open(t.Context(), postgres.Options{URL: url, Logger: testaid.NoLog()})
		if err != nil {
			t.Fatal(err)
		}
		return log
	}
	check := func(replace bool, want error) {
		t.Helper()
		if err := inPostgres(replace).Check(t.Context()); !errors.Is(err, want) {
			t.Errorf("Check: %v, want %v", err, want)
		}
	}
	check(false, nil)
	if _, err := postgres.Inspect(t.Context(), url, nil); !errors.Is(err, postgres.ErrNoSchema) {
		t.Errorf("Check has made a schema: %v", err)
	}
	running := openPostgres()
	open(t, running)
	check(false, datalog.ErrInUse)
	check(true, nil)
	if err := copyTo(h.source(), false); !errors.Is(err, datalog.ErrInUse) {
		t.Errorf("under an instance that runs: %v", err)
	}
	closeLog(t, running)
	rounds, names := 0, make(map[string]bool)
	rapid.Check(t, func(rt *rapid.T) {
		if rounds == 15 {
			return // each open log has its own connections and fsyncs
		}
		h.happen(rt, 20)
		if err := copyTo(h.source(), rounds > 0); err != nil {
			rt.Fatal(err)
		}
		rounds++
		log := openPostgres()
		defer closeLog(rt, log)
		equal(rt, h.Store, open(rt, log))
		name, err := log.Name(t.Context())
		if names[name] = true; err != nil || len(name) != 16 || len(names) != rounds {
			rt.Errorf("%d different data have %d names, such as %q: %v", rounds, len(names), name, err)
		}
	})
	check(false, datalog.ErrExists)
	if err := copyTo(h.source(), false); !errors.Is(err, datalog.ErrExists) {
		t.Errorf("over data: %v", err)
	}
	if err := copyTo(many(), true); err != nil {
		t.Fatal(err)
	}
	bad := h.source()
	bad.Log = append(bad.Log, put(bad.Summary.Revision+1, 0, "k", ""))
	if err := copyTo(bad, true); !errors.Is(err, snapshot.ErrInvalid) {
		t.Errorf("what is no history: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cut := &cancelling{many(), cancel}
	if _, err := snapshot.Copy(ctx, inPostgres(true), cut, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a copy that is interrupted: %v", err)
	}
	// A running instance notices that the data was replaced.
	log := openPostgres()
	if current, _ := open(t, log).Revision(); current != 5000 {
		t.Errorf("revision %d after a copy that failed, want 5000", current)
	}
	if err := copyTo(h.source(), true); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Head(t.Context()); !errors.Is(err, postgres.ErrLost) {
		t.Errorf("the head of an instance whose data was replaced: %v", err)
	}
	closeLog(t, log)
}
