package cowtree

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

type item struct {
	key   string
	count int
	size  int64
	mark  int64
}

func (i item) Key() string    { return i.key }
func (i item) Weight() Weight { return Weight{i.count, i.size, i.mark} }

type tree = Tree[item]

func sorted(m map[string]item) []item {
	s := make([]item, 0, len(m))
	for _, it := range m {
		s = append(s, it)
	}
	slices.SortFunc(s, func(a, b item) int { return cmp.Compare(a.key, b.key) })
	return s
}

// check compares every read of tr with the plain model.
func check(t *rapid.T, tr tree, model map[string]item, from string, mark int64) {
	want := sorted(model)
	var got []item
	tr.Ascend("", func(it item) bool { got = append(got, it); return true })
	if !slices.Equal(got, want) {
		t.Fatalf("items: got %v, want %v", got, want)
	}
	if tr.Len() != len(want) {
		t.Fatalf("Len: got %d, want %d", tr.Len(), len(want))
	}
	count, before, beforeAt := 0, 0, 0
	size, sizeBefore := int64(0), int64(0)
	var tail, marked []item
	twice := func(it item) int { return 2 * it.count }
	for _, it := range want {
		at := it.count
		if it.mark > mark {
			at = twice(it)
		}
		count += it.count
		size += it.size
		if it.key < from {
			sizeBefore += it.size
			before += it.count
			beforeAt += at
		} else {
			tail = append(tail, it)
			if it.mark >= mark {
				marked = append(marked, it)
			}
		}
	}
	if got := tr.Count(); got != count {
		t.Fatalf("Count: got %d, want %d", got, count)
	}
	if got := tr.CountBefore(from); got != before {
		t.Fatalf("CountBefore(%q): got %d, want %d", from, got, before)
	}
	if got := tr.Size(); got != size {
		t.Fatalf("Size: got %d, want %d", got, size)
	}
	if got := tr.SizeBefore(from); got != sizeBefore {
		t.Fatalf("SizeBefore(%q): got %d, want %d", from, got, sizeBefore)
	}
	if got := tr.CountBeforeAt(from, mark, twice); got != beforeAt {
		t.Fatalf("CountBeforeAt(%q, %d): got %d, want %d", from, mark, got, beforeAt)
	}
	got = nil
	tr.Ascend(from, func(it item) bool { got = append(got, it); return true })
	if !slices.Equal(got, tail) {
		t.Fatalf("Ascend(%q): got %v, want %v", from, got, tail)
	}
	got = nil
	tr.AscendMarked(from, mark, func(it item) bool {
		if it.mark >= mark {
			got = append(got, it)
		}
		return true
	})
	if !slices.Equal(got, marked) {
		t.Fatalf("AscendMarked(%q, %d): got %v, want %v", from, mark, got, marked)
	}
	it, ok := tr.Get(from)
	if wantItem, wantOK := model[from]; ok != wantOK || it != wantItem {
		t.Fatalf("Get(%q): got %v %v, want %v %v", from, it, ok, wantItem, wantOK)
	}
}

// shapes are kinds of keys, each made of a number.
var shapes = map[string]func(i int) string{
	"objects":  objectKey,
	"numbers":  func(i int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(i))) },
	"prefixes": func(i int) string { return strings.ReplaceAll(strconv.FormatInt(int64(i), 2), "0", "\x00") },
	"long": func(i int) string { // two of them have more in common than forks can tell, or a little less
		return strings.Repeat("/directory", 24) + strings.Repeat("x", i%20) + strconv.Itoa(i)
	},
}

// objectKey is like a key of Kubernetes.
func objectKey(i int) string {
	return fmt.Sprintf("/registry/pods/namespace-%d/workload-%d-5d89f8b7c4-%05d", i/1000, i/10%100, i)
}

// TestModel edits a tree at random, also with runs of ascending keys, and keeps
// snapshots on the way. It compares the tree and every snapshot with a map.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type snapshot struct {
			tree  tree
			model map[string]item
		}
		var (
			tr        = tree{}.Edit()
			model     = map[string]item{}
			snapshots []snapshot
			keyOf     = shapes[rapid.SampledFrom(slices.Sorted(maps.Keys(shapes))).Draw(t, "shape")]
			space     = rapid.SampledFrom([]int{10, 300, 3000}).Draw(t, "space")
			rng       = rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		)
		for range rapid.IntRange(1, 12).Draw(t, "rounds") {
			ascending := rng.IntN(3) == 0
			deletes := rng.IntN(100)
			for i := range rng.IntN(1500) {
				key := keyOf(rng.IntN(space))
				if ascending {
					key = keyOf(space + i)
				}
				if rng.IntN(100) < deletes {
					tr.Delete(key)
					delete(model, key)
					continue
				}
				it := item{key: key, count: rng.IntN(2), size: rng.Int64N(100), mark: rng.Int64N(1000)}
				tr.Set(it)
				model[key] = it
			}
			snapshots = append(snapshots, snapshot{tr, maps.Clone(model)})
			tr = tr.Edit()
		}
		for i := range space { // until the tree is empty
			if rng.IntN(10) > 0 {
				tr.Delete(keyOf(i))
				delete(model, keyOf(i))
			}
		}
		check(t, tr, model, keyOf(rng.IntN(space)), rng.Int64N(1000))
		for _, s := range snapshots {
			check(t, s.tree, s.model, keyOf(rng.IntN(space)), rng.Int64N(1000))
		}
	})
}

// TestAscendStops: the walk ends when fn returns false.
func TestAscendStops(t *testing.T) {
	tr := tree{}.Edit()
	for i := range 1000 {
		tr.Set(item{key: objectKey(i)})
	}
	var got []string
	tr.Ascend(objectKey(500), func(it item) bool { got = append(got, it.key); return len(got) < 3 })
	if !slices.Equal(got, []string{objectKey(500), objectKey(501), objectKey(502)}) {
		t.Fatalf("got %v", got)
	}
}

// FuzzKeys puts keys into a tree, one a line, and deletes those that come again.
func FuzzKeys(f *testing.F) {
	f.Add("a\na\x00\na\x00\x00\nab\n\na\x00\nb")
	for _, name := range slices.Sorted(maps.Keys(shapes)) {
		var keys []string
		for i := range 200 {
			keys = append(keys, shapes[name](i*7%150))
		}
		f.Add(strings.Join(keys, "\n"))
	}
	f.Fuzz(func(t *testing.T, lines string) {
		tr, model := tree{}.Edit(), map[string]bool{}
		for _, key := range strings.Split(lines, "\n") {
			if model[key] {
				tr.Delete(key)
				delete(model, key)
			} else {
				tr.Set(item{key: key, count: 1})
				model[key] = true
			}
		}
		want := slices.Sorted(maps.Keys(model))
		for _, key := range strings.Split(lines, "\n") {
			for _, key := range []string{key, key + "\x00", key[:len(key)/2]} {
				before, found := slices.BinarySearch(want, key)
				if _, ok := tr.Get(key); ok != found {
					t.Errorf("Get(%q): got %v, want %v", key, ok, found)
				}
				if got := tr.CountBefore(key); got != before {
					t.Errorf("CountBefore(%q): got %d, want %d", key, got, before)
				}
			}
		}
	})
}

func benchTree(n int) tree {
	tr := tree{}.Edit()
	for _, i := range rand.New(rand.NewPCG(1, 0)).Perm(n) {
		tr.Set(item{key: objectKey(i), count: 1})
	}
	return tr
}

// BenchmarkGet looks for random keys. Most of a large tree is not in the processor's
// cache then.
func BenchmarkGet(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		b.Run(fmt.Sprintf("keys=%d", n), func(b *testing.B) {
			tr := benchTree(n)
			for b.Loop() {
				tr.Get(objectKey(rand.IntN(n)))
			}
		})
	}
}

// BenchmarkSet replaces random items, with one Edit for each batch.
func BenchmarkSet(b *testing.B) {
	for _, batch := range []int{1, 100} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			const n = 100_000
			tr := benchTree(n)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if i%batch == 0 {
					tr = tr.Edit()
				}
				tr.Set(item{key: objectKey(rand.IntN(n)), count: 1})
			}
		})
	}
}

func BenchmarkCountBefore(b *testing.B) {
	const n = 1_000_000
	tr := benchTree(n)
	for b.Loop() {
		tr.CountBefore(objectKey(rand.IntN(n)))
	}
}
