package store

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// valueCache keeps values in memory, up to a number of bytes. It uses the CLOCK
// algorithm: a value that was read since the hand last passed it stays for another
// round. Readers take no lock, since a list looks up every value that it returns.
type valueCache struct {
	limit atomic.Int64
	bytes atomic.Int64
	table atomic.Pointer[cacheTable]

	// mu guards the fields below, and every change of those above.
	mu        sync.Mutex
	usedSlots int // used slots of the table, those of removed values included
	clock     []*cachedValue
	hand      int
}

// cacheTable is a hash table by seq with linear probing. Its length is a power of two.
// Values never move in it, so that readers cannot miss one. A removed value leaves
// removedValue in its slot, until a new table replaces this one.
type cacheTable []cacheSlot

// cacheSlot repeats the seq of its value, so that a search need not look at the values
// that it passes: they are scattered in memory.
type cacheSlot struct {
	seq   atomic.Int64
	value atomic.Pointer[cachedValue]
}

func (s *cacheSlot) set(v *cachedValue) {
	s.seq.Store(v.seq)
	s.value.Store(v)
}

// cachedValue does not change, except for at, used and idle.
type cachedValue struct {
	seq   int64
	value []byte
	at    int // index in the clock; guarded by valueCache.mu
	used  atomic.Bool
	idle  bool // expire has seen it, and the hand has not found it used since; guarded by valueCache.mu
}

var removedValue = &cachedValue{seq: -1}

const (
	// initialSlots is the length of the first table.
	initialSlots = 1 << 10

	// slotOverhead is roughly what a value costs besides its bytes: cachedValue, table,
	// clock, and the allocator's rounding.
	slotOverhead = 128
)

func newValueCache(limit int64) *valueCache {
	c := new(valueCache)
	c.limit.Store(limit)
	c.table.Store(new(make(cacheTable, initialSlots)))
	return c
}

// find returns the value of seq, or nil, and the slot where it is or belongs.
// Neighbours share a line of the processor's cache. The table always has an empty slot,
// where the search ends.
func (t cacheTable) find(seq int64) (*cachedValue, *cacheSlot) {
	const line = 4
	mask := uint64(len(t) - 1)
	hash := uint64(seq) / line * 0x9e3779b97f4a7c15 >> 32
	var free *cacheSlot
	for i := hash*line + uint64(seq)%line; ; i++ {
		slot := &t[i&mask]
		switch v := slot.value.Load(); {
		case v == nil && free != nil:
			return nil, free
		case v == nil:
			return nil, slot
		case slot.seq.Load() == seq && v.seq == seq: // the slot may have changed since v was read
			return v, slot
		case v == removedValue && free == nil:
			free = slot
		}
	}
}

func (c *valueCache) get(seq int64) ([]byte, bool) { return c.table.Load().get(seq) }

// has reports whether a value is cached. It does not count as a read.
func (c *valueCache) has(seq int64) bool {
	v, _ := c.table.Load().find(seq)
	return v != nil
}

func (t cacheTable) get(seq int64) ([]byte, bool) {
	v, _ := t.find(seq)
	if v == nil {
		return nil, false
	}
	if !v.used.Load() { // not written again, since readers share the cache line
		v.used.Store(true)
	}
	return v.value, true
}

// getAll sets those of values that are cached, and returns the indexes of the others.
func (c *valueCache) getAll(seqs []int64, values [][]byte) (missing []int) {
	table := *c.table.Load()
	for i, seq := range seqs {
		value, ok := table.get(seq)
		if !ok {
			missing = append(missing, i)
		}
		values[i] = value
	}
	return missing
}

// put caches a value, evicting others if necessary.
func (c *valueCache) put(seq int64, value []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.has(seq) && c.evict(value, true) {
		c.insert(seq, value)
	}
}

// offer is put, but gives up when the hand comes to a value that is in use. If more
// values are in use than fit, replacing one by another would cost time and gain nothing.
// Of a lent value, the cache keeps a copy.
func (c *valueCache) offer(seq int64, value []byte, lent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.has(seq) || !c.evict(value, false) {
		return
	}
	if lent {
		value = bytes.Clone(value)
	}
	c.insert(seq, value)
}

func cacheCost(value []byte) int64 { return int64(len(value)) + slotOverhead }

// evict removes values until value fits, and reports whether it does.
func (c *valueCache) evict(value []byte, insist bool) bool {
	others := c.limit.Load() - cacheCost(value)
	if others < 0 {
		return false
	}
	for c.bytes.Load() > others {
		if c.hand >= len(c.clock) {
			c.hand = 0
		}
		v := c.clock[c.hand]
		c.hand++
		if !v.used.Swap(false) {
			c.remove(v) // the newest value takes its place, and stays for a round
			continue
		}
		if v.idle = false; !insist {
			return false
		}
	}
	return true
}

// insert adds a value that is not there yet.
func (c *valueCache) insert(seq int64, value []byte) {
	if c.usedSlots >= len(*c.table.Load())/4*3 {
		c.rehash()
	}
	v := &cachedValue{seq: seq, value: value, at: len(c.clock)}
	_, slot := c.table.Load().find(seq)
	if slot.value.Load() == nil {
		c.usedSlots++
	}
	slot.set(v)
	c.clock = append(c.clock, v)
	c.bytes.Add(cacheCost(value))
}

// rehash moves the cached values to a new table that is at most half full. Readers of the
// old table only miss values that are added later.
func (c *valueCache) rehash() {
	slots := initialSlots
	for slots < 2*len(c.clock) {
		slots *= 2
	}
	table := new(make(cacheTable, slots))
	for _, v := range c.clock {
		_, slot := table.find(v.seq)
		slot.set(v)
	}
	c.usedSlots = len(c.clock)
	c.table.Store(table)
}

// drop removes a value that is no longer the newest of its key.
func (c *valueCache) drop(seq int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v, _ := c.table.Load().find(seq); v != nil {
		c.remove(v)
	}
}

// remove removes v. The last value in the clock takes its place there.
func (c *valueCache) remove(v *cachedValue) {
	_, slot := c.table.Load().find(v.seq)
	slot.set(removedValue)
	c.bytes.Add(-cacheCost(v.value))
	last := c.clock[len(c.clock)-1]
	c.clock[v.at], last.at = last, v.at
	c.clock[len(c.clock)-1] = nil
	c.clock = c.clock[:len(c.clock)-1]
}

// expireEvery calls expire at an interval until ctx ends.
func (c *valueCache) expireEvery(ctx context.Context, interval time.Duration) {
	for tick := time.Tick(interval); ; {
		select {
		case <-tick:
			c.expire()
		case <-ctx.Done():
			return
		}
	}
}

// expire removes the values that were neither read nor added since its last call.
func (c *valueCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.clock)
	for i := before - 1; i >= 0; i-- { // backwards, since remove moves the last value
		if v := c.clock[i]; !v.used.Swap(false) && v.idle {
			c.remove(v)
		} else {
			v.idle = true
		}
	}
	if len(c.clock) < before/2 {
		c.clock = slices.Clone(c.clock)
		c.rehash()
	}
}

// full reports whether the cache can hardly take a value without removing others.
func (c *valueCache) full() bool { return c.bytes.Load() > c.limit.Load()/8*7 }

// size returns the bytes that the cache accounts for.
func (c *valueCache) size() int64 { return c.bytes.Load() }
