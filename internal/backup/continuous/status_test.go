package continuous

import (
	"maps"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// Status reports a problem whenever a lost or emptied object makes a restore fail.
func TestStatusAgreesWithRestore(t *testing.T) {
	s, m := filled(t)
	check := func(what string) {
		b, err := Open(t.Context(), m, s.Keys)
		testaid.Must(t, err)
		all, err := b.Status(t.Context())
		testaid.Must(t, err)
		if _, err = read(t, m, s.Keys, Query{}); (err != nil) != (all[0].Problem != "") {
			t.Errorf("%s: the restore gives %v, and the status %q", what, err, all[0].Problem)
		}
	}
	check("intact")
	intact := m.objects
	for _, name := range m.names("t0") {
		m.objects = maps.Clone(intact)
		m.objects[name] = nil
		check(name + " is empty")
		delete(m.objects, name)
		check(name + " is missing")
	}
}

func TestLostChangesAreNoEmptyStore(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.sync()
	s.expect(Query{}, s.live())
	s.put("a", "")
	testaid.Must(t, s.flush())
	delete(m.objects, m.names("-log-")[0])
	_, err := read(t, m, s.Keys, Query{})
	expectError(t, err, "all its changes are missing or were never uploaded")
	b, err := Open(t.Context(), m, s.Keys)
	testaid.Must(t, err)
	if all, err := b.Status(t.Context()); err != nil || all[0].Problem == "" {
		t.Errorf("%+v, %v", all, err)
	}
}

func status(t *testing.T, m objstore.Bucket) []Timeline {
	t.Helper()
	b, err := Open(t.Context(), m, agekey.Keys{})
	testaid.Must(t, err)
	all, err := b.Status(t.Context())
	testaid.Must(t, err)
	return all
}

func TestStatusOfEarlierTimeline(t *testing.T) {
	_, m := filled(t)
	next := newServer(t, m, "a")
	next.put("other", "")
	next.sync()
	if all := status(t, m); len(all) != 2 || all[0].Problem != "" {
		t.Fatalf("intact: %+v", all)
	}
	delete(m.objects, m.names("t00000001-log-")[1])
	if all := status(t, m); all[0].Problem == "" || all[1].Problem != "" {
		t.Errorf("with a missing segment: %+v", all)
	}
}

func TestStatusAfterEnablingEncryption(t *testing.T) {
	s, m := filled(t)
	if d := status(t, m)[0]; d.Encrypted || d.PartlyEncrypted {
		t.Errorf("before: %+v", d)
	}
	id, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	s.Keys, err = agekey.Load(id.Recipient().String(), "")
	testaid.Must(t, err)
	s.restart(s.Options)
	s.sync()
	if d := status(t, m)[0]; d.Encrypted || !d.PartlyEncrypted {
		t.Errorf("after: %+v", d)
	}
}

func TestRevisionMetricCountsFullCopy(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	revision := s.put("key", "")
	for range 2 { // also after a restart without writes
		s.sync()
		testaid.Must(t, s.flush())
		registry := prometheus.NewRegistry()
		registry.MustRegister(s.Metrics.revision)
		families, err := registry.Gather()
		testaid.Must(t, err)
		if got := families[0].GetMetric()[0].GetGauge().GetValue(); got != float64(revision) {
			t.Errorf("got %v, want %d", got, revision)
		}
		s.restart(s.Options)
	}
}

func TestStatusNamesForeignFullCopy(t *testing.T) {
	for _, offset := range []int64{-5, 5} { // before and after the backup's own copy
		m, foreign := newMemBucket(), newMemBucket()
		s, other := newServer(t, m, "a"), newServer(t, foreign, "b")
		other.clock.Add(offset)
		s.sync()
		other.sync()
		s.put("a", "")
		testaid.Must(t, s.flush())
		copied := foreign.names("-full-")
		for _, name := range copied {
			m.objects[name] = foreign.objects[name]
		}
		if problem := status(t, m)[0].Problem; !strings.Contains(problem, copied[0]+": it belongs to another backup") {
			t.Errorf("offset %d: got the problem %q", offset, problem)
		}
	}
}

func TestForeignTimelineObjectIsNamed(t *testing.T) {
	s, m := filled(t)
	_, other := filled(t)
	const name = "timeline-00000001"
	const want = name + ": it belongs to another backup"
	m.objects[name] = other.objects[name]
	if problem := status(t, m)[0].Problem; !strings.Contains(problem, want) {
		t.Errorf("got the problem %q", problem)
	}
	_, err := read(t, m, s.Keys, Query{})
	expectError(t, err, want)
	delete(m.objects, name) // as advised
	s.expect(Query{}, s.live())
}
