package past

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/testaid"
)

// history is all that a store has ever written, in order: one key at each revision.
type history []eventlog.Record

func (h *history) put(key, value string) {
	r := eventlog.Record{Kind: eventlog.KindPut, Key: []byte(key), Value: []byte(value), Revision: eventlog.Revision{Main: h.revision() + 1}}
	r.CreateRevision = r.Revision.Main
	for _, before := range *h {
		switch {
		case string(before.Key) != key:
		case before.Kind == eventlog.KindDelete:
			r.CreateRevision = r.Revision.Main
		case before.CreateRevision != 0:
			r.CreateRevision = before.CreateRevision
		}
	}
	*h = append(*h, r)
}

func (h *history) remove(key string) {
	*h = append(*h, eventlog.Record{Kind: eventlog.KindDelete, Key: []byte(key), Revision: eventlog.Revision{Main: h.revision() + 1}})
}

func (h *history) revision() int64 {
	if len(*h) == 0 {
		return 1
	}
	return (*h)[len(*h)-1].Revision.Main
}

// live is what there is at a revision.
func (h *history) live(revision int64) map[string]eventlog.Record {
	keys := make(map[string]eventlog.Record)
	for _, r := range *h {
		if r.Revision.Main > revision {
			break
		}
		if keys[string(r.Key)] = r; r.Kind == eventlog.KindDelete {
			delete(keys, string(r.Key))
		}
	}
	return keys
}

// backup is a snapshot.Source of the history as of one revision, after a compaction.
type backup struct {
	*history
	revision, compacted int64
	restored            int64 // what --bump-revision has added to both
}

func (b backup) State() mvcc.State {
	return mvcc.State{Revision: b.revision + b.restored, Compacted: b.compacted + b.restored}
}

func (b backup) Close() error { return nil }

func (b backup) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	there := b.live(b.compacted)
	for _, r := range *b.history {
		at := r.Revision.Main
		if at > b.revision || at <= b.compacted && there[string(r.Key)].Revision.Main != at {
			continue
		}
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}

func (b backup) part(name string, hour int) Part {
	return Part{
		Name: name, Revision: b.revision + b.restored, Taken: clock(hour), Exact: true,
		Open: func(context.Context) (Reader, error) { return OfSource(b, snapshot.Aside{}, nil), nil },
	}
}

func clock(hour int) time.Time { return time.Date(2026, 1, 2, hour, 0, 0, 0, time.UTC) }

// join joins parts, and returns which were left out.
func join(t *testing.T, parts ...Part) (Reader, string) {
	t.Helper()
	var left []string
	r, err := Join(t.Context(), parts, snapshot.Aside{}, func(p *Part, why error) error {
		if !errors.Is(why, ErrOtherHistory) {
			return why
		}
		left = append(left, p.Name)
		return nil
	})
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, r.Close()) })
	return r, strings.Join(left, " ")
}

// seen is a transcript of all versions.
func seen(t *testing.T, r Reader) string {
	t.Helper()
	var lines []string
	testaid.Must(t, r.Versions(t.Context(), Selection{Ranges: []Range{Prefix("")}, Before: true}, func(v *Version) error {
		line := fmt.Sprintf("%d %s=%s", v.Revision, v.Key, v.Value)
		if v.Deleted {
			line = fmt.Sprintf("%d %s deleted", v.Revision, v.Key)
		}
		if v.Before != nil {
			line += " was " + string(v.Before)
		}
		if v.Unseen != 0 {
			line += fmt.Sprintf(" since %d", v.Unseen)
		}
		hour := func(at time.Time) string {
			if at.IsZero() {
				return "?"
			}
			return fmt.Sprint(at.UTC().Hour())
		}
		lines = append(lines, line+", "+hour(v.After)+"-"+hour(v.Until)+"h")
		return nil
	}))
	return strings.Join(lines, "\n")
}

func same(t *testing.T, got, want string) {
	t.Helper()
	if got = strings.TrimSpace(got); got != strings.TrimSpace(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestJoin(t *testing.T) {
	h := &history{}
	h.put("stays", "1") // 2
	h.put("goes", "1")  // 3
	h.put("comes", "1") // 4
	h.put("again", "1") // 5
	h.put("goes", "2")  // 6
	first := backup{history: h, revision: 6, compacted: 4}
	h.put("goes", "3")  // 7: nobody sees it
	h.remove("goes")    // 8
	h.remove("again")   // 9
	h.put("again", "2") // 10
	h.put("comes", "2") // 11: nobody sees it
	h.put("comes", "3") // 12
	h.put("new", "1")   // 13
	second := backup{history: h, revision: 15, compacted: 13}
	h.put("new", "2")   // 14
	h.remove("comes")   // 15
	h.put("comes", "4") // 16
	third := backup{history: h, revision: 16, compacted: 14}
	r, left := join(t, second.part("second", 12), first.part("first", 6), third.part("third", 18))
	if newest, compacted := r.Revisions(); newest != 16 || compacted != 4 || left != "" {
		t.Errorf("revisions %d, %d; left out: %s", newest, compacted, left)
	}
	same(t, seen(t, r), `
2 stays=1, ?-6h
3 goes=1, ?-6h
4 comes=1, ?-6h
5 again=1, ?-6h
6 goes=2 was 1, ?-6h
9 again deleted was 1 since 6, 6-12h
10 again=2 since 6, 6-12h
12 comes=3 was 1 since 6, 6-12h
13 goes deleted was 2 since 6, 6-12h
13 new=1 since 6, 6-12h
14 new=2 was 1, 6-12h
15 comes deleted was 3, 6-12h
16 comes=4, 12-18h`)
	for revision, want := range map[int64]string{6: "again=1 comes=1 goes=2 stays=1", 13: "again=2 comes=3 new=1 stays=1", 16: "again=2 comes=4 new=2 stays=1"} {
		var got []string
		testaid.Must(t, r.Live(t.Context(), In(Prefix("")), revision, func(v *Version) error {
			got = append(got, fmt.Sprintf("%s=%s", v.Key, v.Value))
			return nil
		}))
		same(t, strings.Join(got, " "), want)
	}
	err := r.Live(t.Context(), In(Prefix("")), 9, func(*Version) error { return nil })
	if !errors.Is(err, ErrCompacted) || !strings.Contains(err.Error(), "6 and 13") {
		t.Errorf("a revision that no backup has: %v", err)
	}
}

// TestJoinTimes: only of a server it is known that later revisions were not there yet.
func TestJoinTimes(t *testing.T) {
	h := &history{}
	h.put("a", "1")
	stopped := backup{history: h, revision: 2}.part("a stopped server", 0)
	h.put("a", "2")
	server := backup{history: h, revision: 3}.part("a server", 0)
	stopped.Taken, stopped.Exact, server.Taken = time.Time{}, false, time.Time{}
	r, _ := join(t, stopped, server)
	testaid.Must(t, r.Versions(t.Context(), In(Prefix("")), func(v *Version) error {
		if !v.After.IsZero() || v.Until.IsZero() {
			t.Errorf("revision %d: after %v, until %v", v.Revision, v.After, v.Until)
		}
		return nil
	}))
}

// TestJoinOtherHistory: what is from another store, or from before a restore, is named.
func TestJoinOtherHistory(t *testing.T) {
	old := &history{}
	old.put("a", "1") // 2
	old.put("b", "1") // 3
	restored := slices.Clone(*old)
	before := backup{history: old, revision: 3}
	old.put("a", "lost") // 4
	old.put("b", "lost") // 5
	lost := backup{history: old, revision: 5, compacted: 2}

	went := &restored  // and goes on with the same revisions
	went.put("a", "2") // 4
	now := backup{history: went, revision: 4, compacted: 3}
	r, left := join(t, before.part("before", 1), lost.part("lost", 2), now.part("now", 3))
	same(t, left, "lost")
	same(t, seen(t, r), "2 a=1, ?-1h\n3 b=1, ?-1h\n4 a=2 was 1, 1-3h")

	bumped := backup{history: old, revision: 3, compacted: 3, restored: 1000}
	r, left = join(t, before.part("before", 1), lost.part("lost", 2), bumped.part("bumped", 3))
	same(t, left, "lost")
	same(t, seen(t, r), "2 a=1, ?-1h\n3 b=1, ?-1h")

	other := &history{}
	other.put("a", "other")
	for range 10 {
		other.put("c", "other")
	}
	for name, b := range map[string]backup{"with more": {history: other, revision: 12, compacted: 10}, "with less": {history: other, revision: 2}} {
		_, left = join(t, b.part("other", 1), now.part("now", 3))
		if left != "other" {
			t.Errorf("another store %s: left out: %q", name, left)
		}
	}
}

// keeping is a backup of a server that keeps its history, and of Kubernetes' leases only what
// clients see.
type keeping struct {
	backup
	seen int64 // the compact revision of clients
}

func (k keeping) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	there := k.live(k.seen)
	return k.backup.Records(ctx, func(r *eventlog.Record) error {
		at := r.Revision.Main
		if strings.Contains(string(r.Key), "leases/") && at <= k.seen && there[string(r.Key)].Revision.Main != at {
			return nil
		}
		return fn(r)
	})
}

// TestJoinWithoutLeases: a server that has not kept the past of leases has the same history
// as its backups.
func TestJoinWithoutLeases(t *testing.T) {
	h := &history{}
	h.put("/registry/leases/gone", "1")  // 2
	h.put("/registry/leases/stays", "1") // 3
	h.put("a", "1")                      // 4
	h.put("/registry/leases/stays", "2") // 5
	full := backup{history: h, revision: 5}
	h.remove("/registry/leases/gone")    // 6
	h.put("/registry/leases/stays", "3") // 7
	h.put("a", "2")                      // 8
	for _, oldest := range []int64{1, 3, 5} {
		now := keeping{backup{history: h, revision: 8, compacted: oldest}, 7}
		part := now.part("now", 2)
		part.Open = func(context.Context) (Reader, error) { return OfSource(now, snapshot.Aside{}, nil), nil }
		r, left := join(t, full.part("full", 1), part)
		same(t, left, "")
		if got := seen(t, r); !strings.Contains(got, "4 a=1, ") || !strings.Contains(got, "8 a=2 was 1, ") {
			t.Errorf("oldest revision %d:\n%s", oldest, got)
		}
		testaid.Must(t, r.Live(t.Context(), In(Prefix("")), 0, func(v *Version) error {
			if string(v.Key) == "/registry/leases/gone" {
				t.Errorf("oldest revision %d: what is gone is there", oldest)
			}
			return nil
		}))
	}
}

// TestJoinReadsNoMore: a backup that cannot have anything new is not opened, and one that
// cannot be read does not keep the others from answering.
func TestJoinReadsNoMore(t *testing.T) {
	h := &history{}
	h.put("a", "1")
	h.put("a", "2")
	whole, never := backup{history: h, revision: 3}.part("whole", 2), backup{history: h, revision: 2}.part("never", 1)
	whole.ID, never.ID = "x", "x"
	never.Open = func(context.Context) (Reader, error) { return nil, errors.New("it was opened") }
	r, _ := join(t, whole, never)
	same(t, seen(t, r), "2 a=1, ?-1h\n3 a=2 was 1, 1-2h")

	never.ID = ""
	var left error
	r, err := Join(t.Context(), []Part{whole, never}, snapshot.Aside{}, func(_ *Part, why error) error { left = why; return nil })
	testaid.Must(t, err)
	same(t, seen(t, r), "2 a=1, ?-2h\n3 a=2 was 1, ?-2h")
	testaid.Must(t, r.Close())
	if left == nil {
		t.Error("nobody was told of a part that cannot be read")
	}
	if _, err := Join(t.Context(), []Part{never}, snapshot.Aside{}, func(*Part, error) error { return nil }); err == nil {
		t.Error("nothing can be read, and there is a Reader")
	}
}

// TestJoinRandom compares joined backups with the whole history.
func TestJoinRandom(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		h := &history{}
		var parts []Part
		var backups []backup
		for hour := 0; hour < 8; {
			key := string(rune('a' + random.IntN(6)))
			if _, there := h.live(h.revision())[key]; there && random.IntN(3) == 0 {
				h.remove(key)
			} else {
				h.put(key, fmt.Sprint(random.IntN(3)))
			}
			if random.IntN(6) == 0 {
				b := backup{history: h, revision: h.revision()}
				if len(backups) > 0 {
					b.compacted = backups[len(backups)-1].compacted
				}
				b.compacted += random.Int64N(b.revision - b.compacted + 1)
				backups = append(backups, b)
				parts = append(parts, b.part(fmt.Sprint(hour), hour))
				hour++
			}
		}
		random.Shuffle(len(parts), func(i, k int) { parts[i], parts[k] = parts[k], parts[i] })
		r, left := join(t, parts...)
		if left != "" {
			t.Fatalf("seed %d: left out: %s", seed, left)
		}
		known := make(map[string]bool) // what any backup has
		for _, b := range backups {
			testaid.Must(t, b.Records(t.Context(), func(r *eventlog.Record) error { known[fmt.Sprint(r.Revision.Main, string(r.Key))] = true; return nil }))
			want := h.live(b.revision)
			got := make(map[string]eventlog.Record)
			testaid.Must(t, r.Live(t.Context(), In(Prefix("")), b.revision, func(v *Version) error {
				got[string(v.Key)] = eventlog.Record{Kind: eventlog.KindPut, Key: v.Key, Value: v.Value, Revision: eventlog.Revision{Main: v.Revision}, CreateRevision: v.Created}
				return nil
			}))
			if fmt.Sprint(want) != fmt.Sprint(got) {
				t.Fatalf("seed %d, revision %d:\n%v\nwant\n%v", seed, b.revision, got, want)
			}
		}
		last := int64(0)
		_, compacted := r.Revisions()
		testaid.Must(t, r.Versions(t.Context(), In(Prefix("")), func(v *Version) error {
			if v.Revision > compacted && v.Revision < last {
				t.Fatalf("seed %d: revision %d after %d", seed, v.Revision, last)
			}
			last = v.Revision
			at := fmt.Sprint(v.Revision, string(v.Key))
			if !known[at] {
				gone := v.Deleted && v.Unseen != 0 && slices.ContainsFunc(*h, func(r eventlog.Record) bool {
					return r.Kind == eventlog.KindDelete && string(r.Key) == string(v.Key) && r.Revision.Main > v.Unseen && r.Revision.Main <= v.Revision
				})
				if !gone {
					t.Fatalf("seed %d: %+v was never there", seed, v)
				}
			}
			delete(known, at)
			return nil
		}))
		if len(known) > 0 {
			t.Fatalf("seed %d: missing: %v", seed, slices.Collect(maps.Keys(known)))
		}
	}
}
