package store

import (
	"fmt"
	"math/bits"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReadAhead: a get of a value that is not in memory also brings in the values of
// the keys after it, in one read, while half of the cache is free. Deleted keys are
// left out, and damaged values do not affect the others.
func TestReadAhead(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	const keys = 3 * prefetchKeys
	key := func(i int) string { return fmt.Sprintf("key%04d", i) }
	for i := range keys {
		f.put(key(i), "old")
		f.put(key(i), fmt.Sprint("value ", i))
	}
	f.delete(key(5), "")
	if err := f.stop(); err != nil {
		t.Fatal(err)
	}
	cached := func(f *fixture) (n int) {
		for i := range keys {
			if e, ok := f.current().keys.Get(key(i)); ok && f.values.cache.has(e.last.seq) {
				n++
			}
		}
		return n
	}

	f, l := openFaulty(t, disk, nil)
	f.opt.CacheBytes = DefaultCacheBytes
	f.values.cache = newValueCache(DefaultCacheBytes)
	reads := make(chan struct{}, keys)
	l.set(&l.values, func() error { reads <- struct{}{}; return nil })
	f.get(key(3), 0)
	testaid.Eventually(t, "the values after that of a get", func() bool { return cached(f) == 1+prefetchKeys })
	f.get(key(4), 0)
	f.get(key(1+prefetchKeys), 0)
	if n := len(reads); n != 2 {
		t.Errorf("%d reads, want that of the get and one of the keys after it", n)
	}
	if e, _ := f.current().keys.Get(key(5)); f.values.cache.has(e.last.seq) {
		t.Error("the value of a deleted key is cached")
	}

	// A cache that is half full takes in only the requested value.
	f.opt.CacheBytes = 2 * f.values.cache.size()
	f.get(key(keys-10), 0)
	if n := len(f.prefetchKey); n != 0 || cached(f) != 2+prefetchKeys {
		t.Errorf("%d values are cached, want %d", cached(f), 2+prefetchKeys)
	}

	// The client gets no error if only values read ahead cannot be read.
	f.opt.CacheBytes = DefaultCacheBytes
	for len(reads) > 0 {
		<-reads
	}
	second := false // guarded by l.mu
	l.set(&l.values, func() error {
		reads <- struct{}{}
		if second {
			return errFault
		}
		second = true
		return nil
	})
	f.get(key(keys-20), 0)
	<-reads
	<-reads
	l.set(&l.values, nil)
	f.get(key(keys-19), 0)
	if err := f.stop(); err != nil {
		t.Errorf("Run: %v", err)
	}
}

// TestReadAheadNear: only values that are near each other in the log are read together.
func TestReadAheadNear(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	f.put("a", "")
	for range prefetchWindow + 1 {
		f.put("z", "")
	}
	f.put("b", "")
	f.put("c", "")
	none := func(int64) bool { return false }
	for key, want := range map[string]string{
		"a": "[1]",
		"b": fmt.Sprint([]int{prefetchWindow + 3, prefetchWindow + 4, prefetchWindow + 2}),
	} {
		if got := fmt.Sprint(f.current().valuesFrom(key, none)); got != want {
			t.Errorf("the values from %s on are %s, want %s", key, got, want)
		}
	}
}

// TestReadAheadRests: where there is hardly anything to read ahead, only one get in many
// looks for it.
func TestReadAheadRests(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	f.put("a", "")
	f.put("b", "")
	cold := func() {
		f.values.cache.drop(1)
		f.get("a", 0)
	}
	cold()
	testaid.Eventually(t, "a rest", func() bool { return f.prefetchSkips.Load() == prefetchBackoff })
	for range prefetchBackoff {
		cold()
	}
	if n := f.prefetchSkips.Load(); n != 0 {
		t.Errorf("%d gets are left out after as many as there should be", n)
	}
	cold()
	testaid.Eventually(t, "another rest", func() bool { return f.prefetchSkips.Load() == prefetchBackoff })
}

// TestReadAheadDamage: the values next to a damaged record are read ahead, and that
// record is not tried again.
func TestReadAheadDamage(t *testing.T) {
	const keys = 2 * prefetchKeys
	disk := &memlog.Disk{}
	l := &damagedLog{Log: disk.Open(nil), seqs: []int64{prefetchKeys / 2}}
	f := openOn(t, disk, l, Options{CacheBytes: 1})
	key := func(i int) string { return fmt.Sprintf("key%04d", i) }
	for i := range keys {
		f.put(key(i), fmt.Sprint("value ", i)) // record i+1
	}
	f.opt.CacheBytes = DefaultCacheBytes
	f.values.cache = newValueCache(DefaultCacheBytes)
	all := func(n int64) func() bool {
		return func() bool {
			for seq := int64(1); seq <= n; seq++ {
				if f.values.cache.has(seq) == (seq == prefetchKeys/2) {
					return false
				}
			}
			return true
		}
	}
	f.get(key(0), 0)
	testaid.Eventually(t, "the values beside a record that is damaged", all(prefetchKeys+1))
	failed := l.failed.Load()
	if int(failed) > 2+bits.Len(prefetchKeys) || f.DamagedValues() != 1 {
		t.Errorf("%d reads have failed and found %d damaged values, want the one of many, a bisection and that of the record", failed, f.DamagedValues())
	}
	f.values.cache.drop(1)
	f.get(key(0), 0)
	testaid.Eventually(t, "more values", all(keys))
	if n := l.failed.Load(); n != failed {
		t.Errorf("%d reads have failed, want no more than the earlier %d", n, failed)
	}
}
