package continuous

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

const day = 24 * 60 * 60

func TestEveryStateCanBeRestored(t *testing.T) {
	s := newServer(t, objstore.Directory(t.TempDir()), "a")
	s.put("before", "the backup")
	s.sync()
	times := make(map[int64]string)
	for i := range int64(30) {
		s.put(fmt.Sprint("key", i%7), fmt.Sprint(i))
		times[s.clock.Load()] = s.live()
		s.clock.Add(1)
		var err error
		switch i % 6 {
		case 0:
			_, err = s.Store.LeaseGrant(t.Context(), i+1, 60)
			testaid.Must(t, err)
			s.remember()
			delete(times, s.clock.Load()-1) // a grant has no time
			_, err = s.Store.Put(t.Context(), &pb.PutRequest{Key: []byte("leased"), Lease: i + 1})
		case 1:
			_, err = s.Store.ChangeAuth(t.Context(), func(a *auth.State) ([]eventlog.Record, error) { return a.AddUser(fmt.Sprint(i), nil, true) })
			delete(times, s.clock.Load()-1) // the test's clock does not follow the monotonic one
		case 2:
			_, err = s.Store.LeaseRevoke(t.Context(), i-1)
		case 3:
			s.compact()
		}
		testaid.Must(t, errors.Join(err, s.flush()))
		if i%10 == 5 {
			s.sync()
		}
		if i == 20 {
			s.clock.Add(day)
			s.sync()
		}
		s.expect(Query{}, s.live())
	}
	for revision, want := range s.states {
		s.expect(Query{Revision: revision}, want)
	}
	for at, want := range times {
		s.expect(Query{At: time.Unix(at, 0)}, want)
	}
	for _, q := range []Query{{Revision: 1}, {Revision: 1000}, {At: time.Unix(1, 0)}, {Timeline: 1, Revision: 1000}} {
		_, err := read(t, s.Bucket, s.Keys, q)
		expectError(t, err, "outside the restorable window")
	}
	s.expectReasons(reasonFirst)

	src, err := read(t, s.Bucket, s.Keys, Query{History: true})
	testaid.Must(t, err)
	defer src.Close()
	next := int64(2)
	testaid.Must(t, src.Records(t.Context(), func(r *eventlog.Record) error {
		if next++; r.Revision.Main != next-1 || r.Time == 0 {
			return fmt.Errorf("the history has %v at time %d, want revision %d", r.Revision, r.Time, next-1)
		}
		return nil
	}))
	if newest, _ := s.Store.Revision(); next != newest+1 {
		t.Errorf("the history ends before revision %d of %d", next, newest)
	}
}

func TestNoiseWaits(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.sync()
	shipped := func() int {
		_, err := s.step(t.Context(), false, true)
		testaid.Must(t, err)
		return len(m.names("-log-"))
	}
	s.put("/registry/leases/kube-node-lease/a", "")
	s.put("/registry/events/default/a", "")
	if n := shipped(); n != 0 || time.Until(*s.Metrics.oldest.Load()) < s.LazyInterval/2 {
		t.Errorf("%d uploads for noise, or it counts as lag before it is due", n)
	}
	s.put("/registry/pods/default/a", "")
	if n := shipped(); n != 1 || s.Metrics.oldest.Load() != nil {
		t.Errorf("%d uploads for a real change, or it has a lag", n)
	}
	s.put("/registry/leases/kube-node-lease/a", "")
	s.LazyInterval = 0
	if n := shipped(); n != 2 {
		t.Errorf("%d uploads after the lazy interval", n)
	}
}

// Each write of shipping, copying, merging and removal fails in turn: without effect and with its
// answer lost, once and as a crash. Whatever was shipped stays restorable, and shipping recovers.
func TestFailureAtEveryStep(t *testing.T) {
	tier.Gate(t)
	failAtEveryStep(t, func() objstore.Bucket { return newMemBucket() })
}

func failAtEveryStep(t *testing.T, newBucket func() objstore.Bucket) {
	for _, mode := range []struct{ persist, crash bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		for at, hit := 1, true; hit; at++ {
			t.Run(fmt.Sprintf("%+v at %d", mode, at), func(t *testing.T) {
				hit = false // ends the loop if the subtest fails
				hit = failOnce(t, &faulty{Bucket: newBucket(), failAt: at, persist: mode.persist, crash: mode.crash})
			})
		}
	}
}

func failOnce(t *testing.T, m *faulty) (hit bool) {
	s := newServer(t, m, "a")
	var window []int64 // revisions that were shipped within the retention
	try := func(step func() error) {
		if err := step(); err != nil {
			if !errors.Is(err, errInjected) {
				t.Fatal(err)
			}
			for _, revision := range window {
				s.expect(Query{Revision: revision}, s.states[revision])
			}
			if m.crash {
				m.crash = false
				s.restart(s.Options)
			}
			s.sync()
		}
	}
	round := func() error { return s.keeper.round(t.Context()) }
	s.put("first", "")
	try(s.flush)
	try(round)
	for days := range 4 {
		for i := range 2 {
			revision := s.put(fmt.Sprint("key", i), fmt.Sprint(days))
			try(s.flush)
			window = append(window, revision)
		}
		s.clock.Add(day)
		window = window[len(window)-2:]
		try(round)
	}
	hit, m.failAt, m.crash = m.writes >= m.failAt, 0, false
	s.sync()
	s.expect(Query{}, s.live())
	s.expectReasons(reasonFirst)
	left, err := m.Sizes(t.Context())
	testaid.Must(t, err)
	if !hit && (len(matching(left, provenSuffix)) != 3 || len(matching(left, "-merged-")) != 2) || len(matching(left, "-log-")) > 1 {
		t.Errorf("objects are not merged, removed or proven: %q", matching(left, ""))
	}
	return hit
}

func TestOutage(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "")
	s.sync()

	// Memory bridges a compaction, and the log bridges an overflow.
	s.put("a", "compacted before it is shipped")
	s.put("a", "")
	s.compact()
	s.sync()
	fill := func() {
		for range 10 {
			s.put("a", strings.Repeat("x", 2000))
		}
	}
	fill()
	s.sync()
	s.expectReasons(reasonFirst)
	before, _ := s.Store.Revision()

	fill()
	inGap := s.Now()
	fill()
	s.compact()
	if s.Tap.bytes > s.Tap.limit {
		t.Errorf("the tap has %d bytes", s.Tap.bytes)
	}
	if err := s.flush(); !errors.Is(err, eventlog.ErrCompacted) {
		t.Fatal(err)
	}
	s.sync()
	s.expectReasons(reasonFirst, reasonGap)
	s.expect(Query{}, s.live())
	s.expect(Query{Revision: before}, s.states[before])
	_, err := read(t, m, s.Keys, Query{At: inGap})
	expectError(t, err, fmt.Sprintf("--timeline=1 --revision=%d", before))

	for range 3 {
		s.clock.Add(day)
		s.sync()
	}
	s.expectReasons(reasonGap)

	clear(m.objects) // somebody has emptied the bucket
	expectError(t, s.keeper.round(t.Context()), "missing")
	s.sync()
	s.expect(Query{}, s.live())
}

func TestOtherDataStaysOut(t *testing.T) {
	m := newMemBucket()
	a, b := newServer(t, m, "a"), newServer(t, m, "b")
	a.put("a", "")
	a.sync()
	for range 3 {
		objects := len(m.objects)
		if err := b.flush(); !errors.Is(err, errConflict) || len(m.objects) != objects {
			t.Fatalf("%v, %q", err, m.names(""))
		}
		b.put("b", "")
	}
	a.put("a", "continues")
	a.sync()
	a.expect(Query{}, a.live())

	b.Bucket = newMemBucket() // as the error advises
	b.restart(b.Options)
	b.sync()
	b.expect(Query{}, b.live())
}

// A copy of the data has the same name. The later writer wins, also if it has removed the objects
// that the earlier one would collide with.
func TestSupersededWriter(t *testing.T) {
	m := newMemBucket()
	old, clone := newServer(t, m, "same"), newServer(t, m, "same")
	revision := old.put("a", "old")
	old.sync()
	clone.put("a", "clone")
	clone.sync()
	old.put("a", "too late")
	if err := old.flush(); !errors.Is(err, errSuperseded) {
		t.Fatal(err)
	}
	for range 2 {
		expectError(t, old.flush(), "has taken over")
	}
	clone.put("a", "continues")
	clone.sync()
	clone.expect(Query{}, clone.live())
	clone.expect(Query{Timeline: 1, Revision: revision}, old.states[revision])
	clone.expectReasons(reasonFirst, reasonDiverged)
}

// interleaved is a Bucket that calls before just before it creates the object with this name.
type interleaved struct {
	objstore.Bucket
	name   string
	before func(data []byte)
}

func (b interleaved) Create(ctx context.Context, name string, data []byte) error {
	if name == b.name {
		b.before(data)
	}
	return b.Bucket.Create(ctx, name, data)
}

// The later writer also wins if the earlier one reclaims the bucket just as the new timeline begins.
func TestSupersededWriterReclaimsDuringFork(t *testing.T) {
	m := newMemBucket()
	old, clone := newServer(t, m, "same"), newServer(t, m, "same")
	old.put("a", "old")
	old.sync()
	timeline := fmt.Sprintf(timelineName, 2)
	clone.Bucket = interleaved{m, timeline, func(start []byte) {
		old.Bucket = interleaved{m, fmt.Sprintf(writerName, 3), func([]byte) { testaid.Must(t, m.Create(t.Context(), timeline, start)) }}
		old.reattach.Store(true) // as when it has seen the claim
		expectError(t, old.flush(), "has taken over")
	}}
	clone.put("a", "clone")
	testaid.Must(t, clone.flush())
	clone.put("a", "meets the fence")
	if err := clone.flush(); !errors.Is(err, errSuperseded) {
		t.Fatal(err)
	}
	expectError(t, old.flush(), "has taken over")
	clone.sync()
	expectError(t, old.flush(), "has taken over")
	clone.expect(Query{}, clone.live())
	clone.expectReasons(reasonFirst, reasonDiverged)
}

func TestStaleLeader(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "1")
	s.sync()
	stale, staleKeeper := s.Shipper, s.keeper
	s.restart(s.Options)
	s.put("a", "2")
	testaid.Must(t, s.flush())
	s.put("b", "2")
	s.sync() // merges, which frees the name that the stale leader uses next
	s.put("a", "3")
	if _, err := stale.step(t.Context(), true, true); !errors.Is(err, errSuperseded) {
		t.Fatal(err)
	}
	if err := staleKeeper.round(t.Context()); !errors.Is(err, errSuperseded) {
		t.Fatal(err)
	}
	s.put("a", "4")
	s.sync()
	for revision, want := range s.states {
		s.expect(Query{Revision: revision}, want)
	}
	s.expectReasons(reasonFirst)
}

func TestUnconditionalStorageIsRefused(t *testing.T) {
	m := newMemBucket()
	m.unconditional = true
	if err := newServer(t, m, "a").flush(); !errors.Is(err, objstore.ErrUnconditional) || len(m.objects) != 1 {
		t.Errorf("%v, %q", err, m.names(""))
	}
}

// hanging is a bucket that never answers an upload of a part.
type hanging struct {
	objstore.Bucket
	began chan struct{}
}

func (h hanging) Create(ctx context.Context, name string, data []byte) error {
	if !strings.Contains(name, "-full-") {
		return h.Bucket.Create(ctx, name, data)
	}
	signal(h.began)
	<-ctx.Done()
	return ctx.Err()
}

func TestSlowFullCopyHoldsUpNothing(t *testing.T) {
	h := hanging{newMemBucket(), make(chan struct{}, 1)}
	s := newServer(t, h, "a")
	s.put("a", "")
	testaid.Must(t, s.flush())
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.keeper.round(ctx) }()
	<-h.began
	s.put("a", "")
	s.compact()
	testaid.Must(t, s.flush())
	cancel()
	expectError(t, <-done, "canceled")
}

func TestEncryptionAndRotation(t *testing.T) {
	var public, private []string
	for range 2 {
		id, err := age.GenerateX25519Identity()
		testaid.Must(t, err)
		public, private = append(public, id.Recipient().String()), append(private, id.String())
	}
	keys := func(to string, identities ...string) agekey.Keys {
		file := ""
		if len(identities) > 0 {
			file = filepath.Join(t.TempDir(), "keys")
			testaid.Must(t, os.WriteFile(file, []byte(strings.Join(identities, "\n")), 0o600))
		}
		k, err := agekey.Load(to, file)
		testaid.Must(t, err)
		return k
	}
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.Keys = keys(public[0])
	s.put("secret-one", "")
	s.sync()
	old := s.put("secret-two", "")
	s.sync()
	if len(m.names(checkedSuffix)) != 1 || len(m.names(provenSuffix)) != 0 {
		t.Errorf("without a private key: %q", m.names(""))
	}
	for _, k := range []agekey.Keys{{}, keys("", private[1])} {
		if _, err := read(t, m, k, Query{}); !errors.Is(err, agekey.ErrNoKey) || errors.Is(err, errDamaged) {
			t.Errorf("without the key: %v", err)
		}
	}
	s.put("secret-three", "")
	s.Keys = keys(public[1], private...)
	s.restart(s.Options)
	s.sync()
	if len(m.names(provenSuffix)) != 1 {
		t.Errorf("with the private keys: %q", m.names(""))
	}
	s.expect(Query{Revision: old}, s.states[old])
	s.Keys = keys("", private[1])
	s.expect(Query{}, s.live())
	for name, data := range m.objects {
		frames, _ := parseFrames(name, data)
		for _, f := range frames {
			if len(f.body) > 0 && !bytes.HasPrefix(f.body, []byte(agekey.Magic)) || bytes.Contains(data, []byte("secret")) {
				t.Errorf("%s is not encrypted", name)
			}
		}
	}
	for _, args := range [][2]string{{private[0], ""}, {"", private[0]}, {"age1x", ""}, {",", ""}} {
		if _, err := agekey.Load(args[0], args[1]); err == nil || strings.Contains(err.Error(), private[0]) {
			t.Errorf("%.12q: %v", args, err)
		}
	}
}
