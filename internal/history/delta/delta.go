// Package delta encodes a value as its difference from a similar one. A delta is a series of
//
//	literalLen literal copyLen shift
//
// in varints. The copy begins in the base at the current length of the result plus shift.
//
// zstd can do the same with a dictionary, but needs milliseconds to load each large base.
package delta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
)

// ErrInvalid means that a delta is malformed, or belongs to another base.
var ErrInvalid = errors.New("a delta does not fit its base")

const (
	hashed    = 32         // bytes in a hash
	stride    = 16         // between the hashed positions of the base
	lookahead = 3 * stride // positions of the target among which the longest match wins
	minMatch  = 8
	goodMatch = 256 // ends the search
)

// Encoder makes deltas, and reuses its memory. The zero value works, for one goroutine.
type Encoder struct{ table []int32 }

// match says that target[at:at+length] is in the base at at+shift.
type match struct{ at, length, shift int }

// Append appends the delta from base to target.
func (e *Encoder) Append(dst, base, target []byte) []byte {
	e.index(base)
	done, shift := 0, 0
	for at := 0; at < len(target) && len(base) > 0; {
		m := e.find(base, target, at, shift)
		if m.length < minMatch {
			at += lookahead + (at-done)/8 // unrelated data is skipped ever faster
			continue
		}
		for m.at > done && m.at+m.shift > 0 && target[m.at-1] == base[m.at-1+m.shift] {
			m.at--
			m.length++
		}
		dst = appendStep(dst, target[done:m.at], m)
		at = m.at + m.length
		done, shift = at, m.shift
	}
	if done < len(target) {
		dst = appendStep(dst, target[done:], match{})
	}
	return dst
}

func appendStep(dst, literal []byte, m match) []byte {
	dst = binary.AppendVarint(dst, int64(len(literal)))
	dst = append(dst, literal...)
	dst = binary.AppendVarint(dst, int64(m.length))
	return binary.AppendVarint(dst, int64(m.shift))
}

func (e *Encoder) index(base []byte) {
	size := 2 << bits.Len(uint(len(base)/stride))
	e.table = slices.Grow(e.table[:0], size)[:size]
	clear(e.table)
	for at := 0; at+hashed <= len(base); at += stride {
		*e.slot(base[at:]) = int32(at)
	}
}

func (e *Encoder) slot(data []byte) *int32 {
	var sum uint64
	for i := 0; i < hashed; i += 8 {
		sum = bits.RotateLeft64((sum^binary.LittleEndian.Uint64(data[i:]))*0x9e3779b97f4a7c15, 24)
	}
	return &e.table[sum&uint64(len(e.table)-1)]
}

// find returns the longest match near a position. In repetitive data, the first one may be with the wrong item.
func (e *Encoder) find(base, target []byte, from, shift int) (best match) {
	for at := from; at < min(from+lookahead, len(target)) && best.length < goodMatch; at++ {
		shifts := [3]int{shift, len(base) - len(target)}
		if at+hashed <= len(target) {
			shifts[2] = int(*e.slot(target[at:])) - at
		}
		for _, s := range shifts {
			if at+s < 0 || at+s >= len(base) || s == best.shift && at < best.at+best.length {
				continue
			}
			if n := commonPrefix(base[at+s:], target[at:]); n > best.length {
				best = match{at, n, s}
			}
		}
	}
	return best
}

func commonPrefix(a, b []byte) (n int) {
	const chunk = 128
	end := min(len(a), len(b))
	for n+chunk <= end && bytes.Equal(a[n:n+chunk], b[n:n+chunk]) {
		n += chunk
	}
	for n < end && a[n] == b[n] {
		n++
	}
	return n
}

// Apply returns the target of a delta. It overwrites buffer, which must not overlap base.
func Apply(buffer, base, delta []byte) ([]byte, error) {
	target, valid := buffer[:0], true
	number := func() int64 {
		value, n := binary.Varint(delta)
		delta, valid = delta[max(n, 0):], valid && n > 0
		return value
	}
	for len(delta) > 0 {
		literal := number()
		if literal < 0 || literal > int64(len(delta)) {
			return nil, ErrInvalid
		}
		target = append(target, delta[:literal]...)
		delta = delta[literal:]
		length := number()
		from := int64(len(target)) + number()
		if !valid || length < 0 || length > 0 && (from < 0 || length > int64(len(base))-from) {
			return nil, ErrInvalid
		}
		if length > 0 {
			target = append(target, base[from:from+length]...)
		}
	}
	return target, nil
}
