package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"pgregory.net/rapid"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// cacheValue returns a value from which its seq can be told.
func cacheValue(seq int64, size int) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(seq)), make([]byte, size)...)
}

// TestValueCache compares the cache with a map that keeps everything. The cache returns
// only right values and no dropped ones, stays within its limit, and loses no value
// while there is room.
func TestValueCache(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.OneOf(rapid.Int64Range(0, 2000), rapid.Int64Range(2000, 100_000), rapid.Just[int64](1<<30)).Draw(t, "limit")
		seq := rapid.OneOf(rapid.Int64Range(1, 20), rapid.Int64Range(1, 3*initialSlots), rapid.Int64Range(1, 1<<40))
		c := newValueCache(limit)
		values := map[int64][]byte{}
		total := int64(0)
		full := false // whether values may have been pushed out
		for range rapid.IntRange(1, 300).Draw(t, "steps") {
			first := seq.Draw(t, "seq")
			n := rapid.SampledFrom([]int64{1, 1, 10, initialSlots}).Draw(t, "run")
			act := rapid.IntRange(0, 3).Draw(t, "act")
			size := rapid.IntRange(0, 300).Draw(t, "size")
			for seq := first; seq < first+n; seq++ {
				switch value, known := values[seq]; act {
				case 0, 1:
					if !known {
						values[seq] = cacheValue(seq, size)
						total += int64(len(values[seq])) + slotOverhead
					}
					c.put(seq, values[seq])
				case 2:
					c.drop(seq)
					if known {
						total -= int64(len(value)) + slotOverhead
						delete(values, seq)
					}
				default:
					got, ok := c.get(seq)
					switch {
					case ok && (!known || &got[0] != &value[0]):
						t.Fatalf("the cache has %x as value %d, not %x", got, seq, value)
					case !ok && known && !full && total <= limit:
						t.Fatalf("the cache has lost value %d", seq)
					}
				}
			}
			if c.size() > limit {
				t.Fatalf("%d bytes, more than %d", c.size(), limit)
			}
			if !full && total <= limit && c.size() != total {
				t.Fatalf("%d bytes, not %d", c.size(), total)
			}
			full = full || total > limit
		}
	})
}

// TestValueCacheReaders: readers find the right values while a writer keeps overwriting
// everything.
func TestValueCacheReaders(t *testing.T) {
	const n = 3 * initialSlots
	c := newValueCache(n / 2 * (slotOverhead + 8))
	c.put(0, cacheValue(0, 0)) // stays, since it is read again and again
	stop := make(chan struct{})
	var wg sync.WaitGroup
	rnd := testaid.NewRandom(t)
	for range 3 {
		own := rand.New(rand.NewPCG(rnd.Uint64(), 0))
		wg.Go(func() {
			seqs, values := make([]int64, 100), make([][]byte, 100)
			for {
				select {
				case <-stop:
					return
				default:
				}
				for i := range seqs {
					seqs[i] = own.Int64N(n)
				}
				seqs[0] = 0
				missing := map[int]bool{}
				for _, i := range c.getAll(seqs, values) {
					missing[i] = true
				}
				for i, value := range values {
					if missing[i] != (value == nil) || value != nil && int64(binary.BigEndian.Uint64(value)) != seqs[i] {
						t.Errorf("value %d is %x", seqs[i], value)
						return
					}
				}
				if missing[0] && seqs[0] == 0 {
					t.Error("a value that was not dropped is missing")
					return
				}
			}
		})
	}
	for range 5 * n {
		seq := 1 + rnd.Int64N(n/4)
		c.drop(seq)
		c.put(seq, cacheValue(seq, 0))
	}
	close(stop)
	wg.Wait()
}

// TestManyValues: a list returns the right value for each key, in whatever order the
// log has them.
func TestManyValues(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{CacheBytes: 1})
	const keys = valuesPerRead*2 + 7
	for i := range keys {
		f.put(fmt.Sprintf("k%05d", i*1009%keys), fmt.Sprint(i*1009%keys))
	}
	kvs := f.list(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}).Kvs
	if len(kvs) != keys {
		t.Fatalf("%d keys, want %d", len(kvs), keys)
	}
	for i, kv := range kvs {
		if want := fmt.Sprint(i); string(kv.Value) != want {
			t.Fatalf("%s has %q, want %q", kv.Key, kv.Value, want)
		}
	}
}

// TestListLeavesCache: a list that is larger than the cache does not replace everything
// in it.
func TestListLeavesCache(t *testing.T) {
	const hot, cold = 1000, 2000
	f := open(t, &memlog.Disk{}, Options{CacheBytes: hot * (slotOverhead + 10)})
	for i := range cold {
		f.put(fmt.Sprintf("cold%d", i), "ten bytes.")
	}
	for i := range hot {
		f.put(fmt.Sprintf("hot%d", i), "ten bytes.")
	}
	cached := func() (n int) {
		for i := range hot {
			if e, ok := f.current().keys.Get(fmt.Sprintf("hot%d", i)); ok && f.values.cache.has(e.last.seq) {
				n++
			}
		}
		return n
	}
	before := cached()
	f.list(&pb.RangeRequest{Key: []byte("cold"), RangeEnd: []byte("colx")})
	if left := cached(); before < hot/2 || left < hot/4 {
		t.Errorf("%d of %d values are left, before the list %d were there", left, hot, before)
	}
}

// TestCacheKeepsWhatIsUsed: values that are offered replace those that nobody reads, and
// no others.
func TestCacheKeepsWhatIsUsed(t *testing.T) {
	const room = 100
	c := newValueCache(room * cacheCost(cacheValue(0, 0)))
	read := func(from, to int64) (hits int) {
		for seq := from; seq < to; seq++ {
			if _, ok := c.get(seq); ok {
				hits++
			} else {
				c.offer(seq, cacheValue(seq, 0), false)
			}
		}
		return hits
	}
	read(0, room)
	for round := range 5 {
		if hits := read(0, 2*room); hits != room {
			t.Errorf("round %d over twice as many values as fit finds %d, want %d", round, hits, room)
		}
	}
	hits := 0
	for range 5 {
		hits = read(1000, 1000+room/2)
	}
	if hits != room/2 {
		t.Errorf("%d of %d other values are cached after some rounds", hits, room/2)
	}
}

// TestCacheGrows: the cache may hold a quarter of the data, within its bounds.
func TestCacheGrows(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{CacheBytes: 10_000, CacheGrown: 20_000})
	for _, c := range []struct{ puts, least, most int64 }{{1, 10_000, 10_000}, {60, 15_000, 18_000}, {60, 20_000, 20_000}} {
		for range c.puts {
			f.put("k", string(make([]byte, 1000)))
		}
		if limit := f.values.cache.limit.Load(); limit < c.least || limit > c.most {
			t.Errorf("with %d bytes of data the cache has room for %d, want %d to %d", f.Size().InUse, limit, c.least, c.most)
		}
	}
}

// TestCacheExpires: a value stays for as long as it is read between any two sweeps.
func TestCacheExpires(t *testing.T) {
	c := newValueCache(1 << 30)
	for seq := range int64(5000) {
		c.put(seq, []byte("value"))
	}
	c.expire()
	if len(c.clock) != 5000 {
		t.Fatalf("%d of 5000 new values are left", len(c.clock))
	}
	for range 3 {
		c.get(7)
		c.expire()
		if !c.has(7) || c.size() != cacheCost([]byte("value")) || len(*c.table.Load()) != initialSlots {
			t.Fatalf("the used value is cached: %v; %d bytes in %d slots", c.has(7), c.size(), len(*c.table.Load()))
		}
	}
	if c.expire(); c.size() != 0 {
		t.Errorf("%d bytes are left after an interval without reads", c.size())
	}
}

func TestIdleStoreEmptiesItsCache(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{CacheExpiry: time.Millisecond})
	f.put("k", "value")
	testaid.Eventually(t, "the cache is empty", func() bool { return f.CachedBytes() == 0 })
}
