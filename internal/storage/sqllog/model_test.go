package sqllog_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

var modelSeeds = flag.Int("model.seeds", 30, "the number of runs of TestFailoverModel")

// TestFailoverModel runs up to three servers on a database that takes back any suffix of its commits, while clients write, delete,
// compact and purge. The appends that survive are the truth: after each commit the log must have their keys and leases, and in the
// end a new server must also have their history. A seed fixes the choices, but not the goroutines' order.
func TestFailoverModel(t *testing.T) {
	lost, runs := map[string]int{}, 0
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &modelRun{t: t, lost: lost, lossless: seed%6 == 0}
				r.db = newModelDB(uint64(seed), r.checkLog)
				r.play(1 + r.db.intN(3))
				r.checkNewServer()
				runs++
			})
		})
	}
	t.Log(lost)
	for _, kind := range []string{"append", "delete", "history"} {
		if runs >= 30 && lost[kind] == 0 {
			t.Errorf("no failover lost a commit of the kind %q, and no append after it", kind)
		}
	}
}

type modelRun struct {
	t        *testing.T
	db       *modelDB
	lost     map[string]int // the failovers by the kind of commit that they have lost; an append hides the other kinds
	lossless bool           // the harmless twin: failovers cut connections, but lose nothing

	servers []*modelServer
	values  atomic.Int64
	wrong   sync.Once
}

// modelServer does what package embed does: it loads the data again whenever its log fails.
type modelServer struct {
	serving atomic.Pointer[store.Store] // nil while it loads
	restart chan struct{}
}

// modelLog completes a log.
type modelLog struct{ *sqllog.Log }

func (modelLog) Defragment(context.Context, eventlog.Cleanup) error { return nil }

func (r *modelRun) newArchive() *archive.Archive {
	opt := archive.Options{Retention: 24 * time.Hour, MaxBytes: 1 << 30, Shared: true, Logger: testaid.NoLog()}
	return archive.New(modelHistory{r.db}, opt)
}

func (r *modelRun) load(ctx context.Context, log *sqllog.Log, history *archive.Archive) (*store.Store, error) {
	return store.Open(ctx, modelLog{log}, store.Options{Logger: testaid.NoLog(), Archive: history, HistoryEditor: log.EditHistory()})
}

// run runs one process after another.
func (r *modelRun) run(ctx context.Context, s *modelServer) {
	for ctx.Err() == nil {
		process, stop := context.WithCancel(ctx)
		history := r.newArchive()
		var running sync.WaitGroup
		running.Go(func() { history.Run(process) })
		running.Go(func() {
			var previous *sqllog.Log
			for jobs.Sleep(process, 100*time.Millisecond) {
				log := r.db.open()
				if previous != nil {
					log.Resume(previous)
				}
				r.serve(process, s, log, history)
				previous = log
			}
		})
		select {
		case <-s.restart:
		case <-ctx.Done():
		}
		stop()
		running.Wait()
	}
}

// serve is one generation.
func (r *modelRun) serve(ctx context.Context, s *modelServer, log *sqllog.Log, history *archive.Archive) {
	defer log.Close()
	_, began := r.db.now()
	st, err := r.load(ctx, log, history)
	if err != nil {
		return
	}
	_, loaded := r.db.now()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return st.Run(ctx, store.Listener{}) })
	group.Go(func() error {
		return log.Poll(ctx, st.Notify, func(eventlog.Position) time.Duration { return 300 * time.Millisecond })
	})
	group.Go(func() error {
		carryOutPurges(ctx, st, history)
		return nil
	})
	s.serving.Store(st)
	defer s.serving.Store(nil)
	// A snapshot that a failover has interrupted proves nothing, so it is loaded again.
	if err := group.Wait(); r.lossless && began == loaded && errors.Is(err, eventlog.ErrFailed) {
		r.t.Errorf("the log fails although nothing was lost: %v", err)
	}
}

const purgePrefix = "purged/"

// carryOutPurges does what package purger does: each generation erases each purge once. A key below purgePrefix stands for a purge.
func carryOutPurges(ctx context.Context, st *store.Store, history *archive.Archive) {
	for done := 0; jobs.Sleep(ctx, 500*time.Millisecond); {
		found, err := st.Range(ctx, &pb.RangeRequest{Key: []byte(purgePrefix), RangeEnd: []byte(purgePrefix + "~"), Serializable: true})
		if err != nil || len(found.Kvs) == done {
			continue
		}
		var purges purge.List
		for _, kv := range found.Kvs {
			key := strings.TrimPrefix(string(kv.Key), purgePrefix)
			purges = append(purges, purge.Purge{Ranges: pack.Ranges{{From: key, End: key + "\x00"}}, Revision: kv.ModRevision})
		}
		_, compacted := st.Revision()
		if st.Deleted(ctx, compacted) == nil && history.Purge(ctx, purges) == nil {
			done = len(purges)
		}
	}
}

func (r *modelRun) play(servers int) {
	ctx, stop := context.WithCancel(r.t.Context())
	var running, clients sync.WaitGroup
	defer running.Wait()
	defer stop()
	for range servers {
		s := &modelServer{restart: make(chan struct{}, 1)}
		r.servers = append(r.servers, s)
		running.Go(func() { r.run(ctx, s) })
	}
	faulty, calm := context.WithTimeout(ctx, 2*time.Minute)
	defer calm()
	for range 2 {
		clients.Go(func() {
			for jobs.Sleep(faulty, r.db.upTo(6*time.Second)) { // the pauses leave suffixes without an append
				r.request(faulty)
			}
		})
	}
	clients.Go(func() { r.disturb(faulty) })
	clients.Wait()
	r.db.mu.Lock()
	r.db.calm = true
	r.db.mu.Unlock()
	time.Sleep(2 * time.Minute) // every server notices what was lost, and repeats its work
	for i, s := range r.servers {
		r.checkServer(fmt.Sprint("server ", i), s.serving.Load())
	}
}

// request makes a few requests of one server. They may fail.
func (r *modelRun) request(ctx context.Context) {
	st := r.servers[r.db.intN(len(r.servers))].serving.Load()
	if st == nil {
		return
	}
	put := func(key string, lease int64) error {
		value := strconv.FormatInt(r.values.Add(1), 10)
		_, err := st.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
		return err
	}
	remove := func(key string) error {
		_, err := st.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)})
		return err
	}
	compact := func() error {
		revision, _ := st.Revision()
		_, err := st.Compact(ctx, &pb.CompactionRequest{Revision: revision})
		return err
	}
	for range 1 + r.db.intN(10) {
		key, lease := fmt.Sprint("key/", r.db.intN(8)), int64(1+r.db.intN(3))
		switch r.db.intN(10) {
		case 0, 1, 2, 3:
			_ = put(key, 0)
		case 4:
			_ = put(key, lease)
		case 5, 6, 7:
			_ = remove(key)
		case 8:
			_, _ = st.LeaseGrant(ctx, lease, 60)
		case 9:
			_, _ = st.LeaseRevoke(ctx, lease)
		}
	}
	switch secret := fmt.Sprint("secret/", r.values.Add(1)); r.db.intN(6) {
	case 0, 1, 2:
		_ = compact()
	case 3:
		if put(secret, 0) == nil && remove(secret) == nil && compact() == nil {
			_ = put(purgePrefix+secret, 0)
		}
	}
}

// disturb fails over and restarts servers, mostly while the database is busy.
func (r *modelRun) disturb(ctx context.Context) {
	for seen, _ := r.db.now(); jobs.Sleep(ctx, r.db.upTo(40*time.Millisecond)); {
		newest, _ := r.db.now()
		busy := newest != seen
		seen = newest
		switch chance := r.db.intN(1000); {
		case busy && chance < 30, chance == 0:
			r.failOver()
		case chance == 1:
			select {
			case r.servers[r.db.intN(len(r.servers))].restart <- struct{}{}:
			default:
			}
		}
	}
}

func (r *modelRun) failOver() {
	commits := r.db.intN(1 + r.db.intN(20))
	if r.lossless {
		commits = 0
	}
	kinds := map[string]bool{}
	for _, m := range r.db.failOver(commits) {
		kinds[m.kind] = true
	}
	for _, kind := range []string{"append", "delete", "history"} {
		if kinds[kind] && (kind == "append" || !kinds["append"]) {
			r.lost[kind]++
		}
	}
}

// liveData returns the keys and leases that follow from records.
func liveData(records []eventlog.Record) map[string]string {
	live := make(map[string]string)
	for _, r := range records {
		switch lease := fmt.Sprint("lease ", r.Lease); r.Kind {
		case eventlog.KindPut:
			live[string(r.Key)] = string(r.Value)
		case eventlog.KindDelete:
			delete(live, string(r.Key))
		case eventlog.KindLeaseGrant:
			live[lease] = ""
		case eventlog.KindLeaseRevoke:
			delete(live, lease)
		}
	}
	return live
}

func (m *modelTables) stored() (records []eventlog.Record) {
	for _, row := range m.rows {
		records = append(records, m.appended[row.Seq-1])
	}
	return records
}

// checkLog follows each commit, since a server may start after any.
func (r *modelRun) checkLog(m *modelTables) {
	if m.kind != "delete" {
		return
	}
	if got, want := liveData(m.stored()), liveData(m.appended); !maps.Equal(got, want) {
		r.wrong.Do(func() { r.t.Errorf("after a deletion, the log has\n     %v\nwant %v", got, want) })
	}
}

func (r *modelRun) checkServer(name string, st *store.Store) {
	if st == nil {
		r.t.Errorf("%s does not serve", name)
		return
	}
	found, err := st.Range(r.t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: true})
	testaid.Must(r.t, err)
	got := make(map[string]string)
	for _, kv := range found.Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	for _, lease := range st.Leases() {
		got[fmt.Sprint("lease ", lease.ID)] = ""
	}
	m, _ := r.db.now()
	if want := liveData(m.appended); !maps.Equal(got, want) {
		r.t.Errorf("%s has\n     %v\nwant %v", name, got, want)
	}
}

func (r *modelRun) checkNewServer() {
	ctx, log, history := r.t.Context(), r.db.open(), r.newArchive()
	defer log.Close()
	st, err := r.load(ctx, log, history)
	testaid.Must(r.t, err)
	r.checkServer("a new server", st)

	m, _ := r.db.now()
	live, got, want := liveData(m.appended), map[string]string{}, map[string]string{}
	note := func(versions map[string]string, v *eventlog.Record) {
		if v.Kind == eventlog.KindPut || v.Kind == eventlog.KindDelete {
			versions[fmt.Sprintf("%s %s at %v", v.Kind, v.Key, v.Revision)] = string(v.Value)
		}
	}
	for _, v := range m.appended {
		if _, purged := live[purgePrefix+string(v.Key)]; purged && v.Kind == eventlog.KindPut {
			v.Value = []byte(pack.PurgedValue)
		}
		note(want, &v)
	}
	for _, v := range m.stored() {
		note(got, &v)
	}
	_, compacted := st.Revision()
	view, err := history.View(ctx, compacted)
	testaid.Must(r.t, err)
	testaid.Must(r.t, view.Records(ctx, func(v *eventlog.Record) error {
		note(got, v)
		return nil
	}))
	for version, value := range want {
		if stored, ok := got[version]; !ok || stored != value {
			r.t.Fatalf("the history, which begins at %d, has %q (%t) for %s, want %q", view.Oldest(), stored, ok, version, value)
		}
		delete(got, version)
	}
	if len(got) > 0 {
		r.t.Errorf("the history has versions of a lost timeline: %v", got)
	}
}
