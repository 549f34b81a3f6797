package continuous

import (
	"context"
	"crypto/rand"
	"maps"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

func incompressible(size int) string {
	data := make([]byte, size)
	_, _ = rand.Read(data) // never fails
	return string(data)
}

// lagging is a bucket whose listing is out of date.
type lagging struct {
	objstore.Bucket
	sizes map[string]int64
}

func (l lagging) Sizes(context.Context) (map[string]int64, error) { return maps.Clone(l.sizes), nil }

func TestRestoreReadsUnlistedChanges(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.clock.Store(1_000_000_000)
	s.sync()
	s.put("a", "1")
	testaid.Must(t, s.flush())
	sizes, err := m.Sizes(t.Context())
	testaid.Must(t, err)
	for _, key := range []string{"b", "c"} {
		s.put(key, "1")
		testaid.Must(t, s.flush())
	}
	src, err := read(t, lagging{m, sizes}, s.Keys, Query{})
	testaid.Must(t, err)
	if got, want := dump(t, src), s.live(); got != want {
		t.Fatalf("restored\n%swant\n%s", got, want)
	}
}

func TestHoleAfterLargeObject(t *testing.T) {
	for _, restart := range []bool{false, true} {
		m := newMemBucket()
		s := newServer(t, m, "a")
		s.sync()
		for _, value := range []string{incompressible(smallBytes), "lost", "last"} {
			s.put("a", value)
			testaid.Must(t, s.flush())
		}
		delete(m.objects, m.names("-log-")[1])
		if restart {
			s.restart(s.Options)
		}
		testaid.Must(t, s.flush())
		expectError(t, s.keeper.round(t.Context()), "are missing")
		s.expect(Query{}, s.live())
	}
}

func TestLagOfBacklogBeyondTap(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	s.sync()
	for range tailRecords + 1 { // more than one upload takes
		_, err := s.Store.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, frameBytes/tailRecords+1)})
		testaid.Must(t, err)
	}
	s.put("a", string(make([]byte, 16<<10))) // empties the tap
	s.clock.Add(3600)
	testaid.Must(t, s.upload(t.Context()))
	if oldest := s.Metrics.oldest.Load(); oldest == nil || time.Since(*oldest) < time.Hour {
		t.Fatalf("the oldest unshipped change is from %v", oldest)
	}
}

// overtaken is a bucket during whose uploads more is written.
type overtaken struct {
	objstore.Bucket
	write func()
}

func (o overtaken) Create(ctx context.Context, name string, data []byte) error {
	o.write()
	return o.Bucket.Create(ctx, name, data)
}

func TestLagOfWritesDuringUpload(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	s.sync()
	s.put("a", "1")
	s.Bucket = overtaken{s.Bucket, func() { s.put("b", "1") }}
	if testaid.Must(t, s.flush()); s.Metrics.oldest.Load() == nil {
		t.Fatal("there is no lag")
	}
}

func TestLacksAfterFailover(t *testing.T) {
	before := Timeline{Number: 1, Oldest: Moment{Revision: 1}, Newest: Moment{Revision: 4}}
	raised := Moment{Revision: 1_000_004}
	after := Timeline{Number: 2, Reason: reasonDiverged, Oldest: raised, Newest: raised, start: header{Revision: raised.Revision}}
	level := Timeline{Number: 2, Reason: reasonDiverged, Oldest: before.Newest, Newest: before.Newest, start: header{Revision: 4}}
	for _, later := range []Timeline{after, level} {
		if warning := later.Lacks(before); !strings.Contains(warning, "--timeline=1") {
			t.Fatalf("from revision %d: got the warning %q", later.start.Revision, warning)
		}
	}
}

func TestLagSurvivesRestart(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.sync()
	s.put("a", "1")
	testaid.Must(t, s.flush())
	s.put("a", string(make([]byte, 16<<10))) // empties the tap, as a restart does
	s.clock.Add(3600)
	s.restart(s.Options)
	testaid.Must(t, s.attach(t.Context()))
	s.attached, s.Bucket = true, &faulty{Bucket: m, failAt: 1, crash: true}
	expectError(t, s.flush(), errInjected.Error())
	if oldest := s.Metrics.oldest.Load(); oldest == nil || time.Since(*oldest) < time.Hour {
		t.Fatalf("the oldest unshipped change is from %v", oldest)
	}
}
