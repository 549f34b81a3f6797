package cowtree

import (
	"encoding/binary"
	"math/bits"
)

// forks are a search tree for the sorted keys of a node. They have only the bytes in
// which the keys differ, and lead to the one key that a search has to read. Keys are
// scattered in memory: waiting for one that is not in the processor's cache takes longer
// than following all forks on the way.
//
//	                at 5: before b?
//	              yes │         │ no
//	    at 7: before w?         pods/b/db
//	  yes │         │ no
//	pods/a/db   pods/a/web
type forks struct {
	list [maxItems]fork // after each fork come those to its left, then those to its right
	keys uint8          // one more than there are forks, or 0
	deep bool           // two keys have more than maxAt bytes in common: list is not used
}

// fork divides keys that have their first bytes in common.
type fork struct {
	at   uint8 // the number of these bytes
	next uint8 // keys that go on with this byte or a later one are to the right
	left uint8 // the number of forks to the left
}

const maxAt = 254

// follow takes key through the forks until only keys are left that have more than same
// bytes in common with each other, or a single key. It returns the index of the first of
// them, and how many more there are.
//
// A new key may end at the wrong place, since forks look at a few bytes only. But no key
// has more first bytes in common with it than the one where it ends: at the forks among
// these bytes, both go the same way.
func (f *forks) follow(key string, same int) (first, more int) {
	more = int(f.keys) - 1
	for at := 0; more > 0 && int(f.list[at].at) <= same; {
		fork := &f.list[at]
		at++
		if left := int(fork.left); fork.right(key) {
			first, at, more = first+left+1, at+left, more-left-1
		} else {
			more = left
		}
	}
	return first, more
}

// right reports whether key belongs to the right.
func (f *fork) right(key string) bool { return int(f.at) < len(key) && key[f.at] >= f.next }

// insert adds a key. No other key has more first bytes in common with it than near.
func (f *forks) insert(key, near string) {
	same := common(key, near)
	if f.deep = f.deep || same > maxAt; f.deep {
		return
	}
	if f.keys++; f.keys == 1 {
		return
	}
	at, more := 0, f.keys-2
	for more > 0 && int(f.list[at].at) <= same {
		fork := &f.list[at]
		at++
		if fork.right(key) {
			at, more = at+int(fork.left), more-fork.left-1
		} else {
			more = fork.left
			fork.left++
		}
	}
	copy(f.list[at+1:], f.list[at:])
	if near < key {
		f.list[at] = fork{at: uint8(same), next: key[same], left: more}
	} else {
		f.list[at] = fork{at: uint8(same), next: near[same]}
	}
}

// remove removes key i, and the last fork on the way to it.
func (f *forks) remove(i int) {
	if f.deep {
		return
	}
	last := 0
	for at, more := 0, int(f.keys)-1; more > 0; {
		last = at
		fork := &f.list[at]
		at++
		if left := int(fork.left); i > left {
			i, at, more = i-left-1, at+left, more-left-1
		} else {
			more = left
			fork.left--
		}
	}
	copy(f.list[last:], f.list[last+1:])
	f.keys--
}

// common returns how many first bytes a and b have in common.
func common(a, b string) int {
	x, y := []byte(a), []byte(b)
	n, i := min(len(x), len(y)), 0
	for ; i+8 <= n; i += 8 {
		if diff := binary.LittleEndian.Uint64(x[i:]) ^ binary.LittleEndian.Uint64(y[i:]); diff != 0 {
			return i + bits.TrailingZeros64(diff)/8
		}
	}
	for i < n && x[i] == y[i] {
		i++
	}
	return i
}
