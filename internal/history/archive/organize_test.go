package archive

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/testaid"
)

// generated is a log whose function makes the key and value of each record. No value is a deletion.
type generated func(seq int64) (key string, value []byte)

func (g generated) Records(_ context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	key, value := g(seqs[0])
	r := eventlog.Record{Seq: seqs[0], Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: seqs[0]}, Key: []byte(key), Value: value}
	if value == nil {
		r.Kind = eventlog.KindDelete
	}
	return []eventlog.Record{r}, seqs[1:], nil
}

// free compacts every ten records, from after one revision up to another.
func (g generated) free(t *testing.T, a *Archive, after, until int64) {
	for revision := after + 10; revision <= until; revision += 10 {
		a.Save(t.Context(), g, Freed{Compacted: revision, Seqs: seqs(revision-9, revision), Complete: true})()
	}
}

// intact returns the seqs that have their values.
func (g generated) intact(t *testing.T, blobs Blobs, compacted int64) (found []int64) {
	t.Helper()
	view, err := NewView(t.Context(), blobs, compacted)
	testaid.Must(t, err)
	testaid.Must(t, view.Records(t.Context(), func(r *eventlog.Record) error {
		if _, want := g(r.Seq); bytes.Equal(r.Value, want) {
			found = append(found, r.Seq)
		} else if string(r.Value) != pack.ThinnedValue {
			t.Errorf("record %d has another value", r.Seq)
		}
		return nil
	}))
	slices.Sort(found)
	return found
}

func incompressible(seed int64, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(data) // never fails
	return data
}

func TestSmallChangesToLargeValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blobs, base := InDirectory(t.TempDir()), incompressible(0, 1<<20)
		a, _ := start(t, blobs, options(), 0)
		log := generated(func(seq int64) (string, []byte) {
			return "app", slices.Concat(base[:seq*9000], fmt.Append(nil, seq), base[seq*9000:])
		})
		log.free(t, a, 0, 40)
		if extra := a.Stats().Bytes - 1<<20; extra > 40*100 || len(log.intact(t, blobs, 40)) != 40 {
			t.Errorf("40 changes take %d bytes", extra)
		}
	})
}

// TestFull: what gives way when the history is full, and whether that is a loss.
func TestFull(t *testing.T) {
	written := func(seq int64, by string) []byte {
		return fmt.Appendf(nil, `{"metadata":{"managedFields":[{"manager":%q,"time":"2026-01-02T03:04:05Z"}]},"data":"%x"}`, by, incompressible(seq, 2<<10))
	}
	for name, c := range map[string]struct {
		key  func(seq int64) string
		kept []int64
		loss bool
	}{
		"a noisy key":      {func(int64) string { return "/registry/apps/app" }, []int64{1, 2, 3, 4, 5, 19, 20, 29, 30}, false},
		"a noisy resource": {func(seq int64) string { return fmt.Sprint("/registry/reports/", seq/5) }, []int64{1, 2, 3, 4, 5}, true},
		"only new keys":    {func(seq int64) string { return fmt.Sprint("/registry/reports/", seq) }, []int64{1, 2, 3, 4, 5, 300}, true},
		"no culprit":       {func(seq int64) string { return fmt.Sprint("/registry/", seq, "/a") }, []int64{300}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blobs, opt := InDirectory(t.TempDir()), options()
				opt.MaxBytes = 300 << 10
				a, _ := start(t, blobs, opt, 0)
				log := generated(func(seq int64) (string, []byte) {
					switch {
					case seq <= 5:
						return "/registry/configmaps/quiet", written(seq, "helm")
					case seq == 20:
						return c.key(seq), written(seq, "kubectl")
					case seq == 30:
						return c.key(seq), nil
					}
					return c.key(seq), written(seq, "controller")
				})
				log.free(t, a, 0, 300)
				found := log.intact(t, blobs, 300)
				if slices.ContainsFunc(c.kept, func(seq int64) bool { return !slices.Contains(found, seq) }) {
					t.Errorf("left are %v, want %v among them", found, c.kept)
				}
				a, _ = start(t, blobs, opt, 300)
				if stats := a.Stats(); stats.Full != c.loss || stats.Bytes > opt.MaxBytes {
					t.Errorf("after a restart: %+v", stats)
				}
				time.Sleep(opt.Retention + time.Second)
				_ = a.tidy(t.Context())
				if names, _ := blobs.List(t.Context()); a.Stats() != (Stats{}) || len(names) != 1 {
					t.Errorf("after the retention: %+v, %v", a.Stats(), names)
				}
			})
		})
	}
}

// observed calls a function in each state that a crash could leave.
type observed struct {
	Blobs
	check func()
}

func (o observed) Delete(ctx context.Context, names ...string) error {
	for _, name := range names {
		o.check()
		if err := o.Blobs.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func TestCrashWhilePacking(t *testing.T) {
	blobs, states := InDirectory(t.TempDir()), 0
	log := generated(func(seq int64) (string, []byte) { return fmt.Sprint(seq % 7), incompressible(seq, 1<<10) })
	a, _ := start(t, observed{blobs, func() {
		c := stored(t, blobs)
		states += min(len(c.replaced), 1)
		if found := log.intact(t, blobs, c.newest().through); !slices.Equal(found, seqs(1, c.newest().through)) {
			t.Errorf("with %+v, the history has %v", c, found)
		}
	}}, options(), 0)
	log.free(t, a, 0, 100)
	if states < 10 {
		t.Errorf("only %d states had a pack beside its sources", states)
	}
}

// TestLaggingServer: packing and thinning do not look like a gap to a server that learns late of a compaction.
func TestLaggingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blobs, opt := InDirectory(t.TempDir()), options()
		opt.Shared, opt.MaxBytes = true, 200<<10
		a, _ := start(t, blobs, opt, 0)
		late, _ := start(t, blobs, opt, 0)
		generated(func(seq int64) (string, []byte) { return "app", incompressible(seq, 4<<10) }).free(t, a, 0, 100)
		late.Save(t.Context(), deleted{}, Freed{Compacted: 100, Seqs: seqs(1, 100), Complete: true})()
		begins(t, late, 100, 0)
	})
}

// TestSavedAgain: what a crash makes the archive save twice takes no space twice.
func TestSavedAgain(t *testing.T) {
	blobs, opt := InDirectory(t.TempDir()), options()
	opt.MaxBytes = 100 << 10 // too small for the packs to be merged
	log := generated(func(seq int64) (string, []byte) { return "app", incompressible(seq, 4<<10) })
	for range 2 {
		a := New(blobs, opt)
		a.Begin(t.Context(), 10, 10, false)
		log.free(t, a, 0, 10)
	}
	if found := log.intact(t, blobs, 10); !slices.Equal(found, seqs(1, 10)) {
		t.Errorf("the history has %v", found)
	}
}

// TestEditAmongStatusUpdates: an edit stays even if it names no writer, as when it removes a label.
func TestEditAmongStatusUpdates(t *testing.T) {
	versions := make([]pack.Version, 100)
	for i := range versions {
		versions[i] = pack.Version{Revision: int64(i), Intent: uint32(1 + i/50)}
	}
	kept := seqs(0, 99)
	expendable(versions, func(i int) { kept = slices.DeleteFunc(kept, func(r int64) bool { return r == int64(i) }) })
	if !slices.Equal(kept, []int64{49, 50, 99}) {
		t.Errorf("revisions %v stay", kept)
	}
}
