package query

import (
	"fmt"
	"hash/maphash"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// ManagerHistory has hashes of the managedFields that each key has recently had. It also keeps
// decoded objects, since most are needed again for the next version.
type ManagerHistory struct {
	reader *Store
	seen   map[uint64]bool
	last   map[string]uint64
	seed   maphash.Seed

	decoded      map[string]*decoding
	decodedBytes int // of their values
}

// A ManagerHistory starts over beyond these limits. Decoded objects take about ten times their stored size.
const (
	maxSeen         = 200_000
	maxDecodedBytes = 1536 << 10
)

// decoding is a decoded value that needs no masking, which would change it in place.
type decoding struct {
	object object.Object
	size   int
	sum    uint64 // of the value
}

// NewManagerHistory returns an empty history, for one pass over the versions.
func (o *Store) NewManagerHistory() *ManagerHistory {
	return &ManagerHistory{reader: o, seen: make(map[uint64]bool), last: make(map[string]uint64), seed: maphash.MakeSeed(), decoded: make(map[string]*decoding)}
}

// decode returns the object in a value, and its decoding if that may be shared.
func (h *ManagerHistory) decode(e *Entry, value []byte) (object.Object, *decoding) {
	o, err := h.reader.DecodeUnmasked(e.Key, value, e.Revision) // changeOf reports the error
	if err != nil || h.reader.masksChange(e.Key, o) {
		return o, nil
	}
	return o, &decoding{o, len(value), maphash.Bytes(h.seed, value)}
}

// decodeBoth sets the decodings of an entry, and returns its object.
func (h *ManagerHistory) decodeBoth(e *Entry) (now object.Object) {
	if e.before = h.decoded[e.Key]; e.before == nil || e.before.sum != maphash.Bytes(h.seed, e.Before) {
		_, e.before = h.decode(e, e.Before)
	}
	h.forget(e.Key)
	if now, e.now = h.decode(e, e.Value); e.now == nil {
		return now
	}
	if e.before == nil && e.Before != nil { // it may be a Secret, and then both are masked
		e.now = nil
		return now
	}
	for key := range h.decoded { // in random order
		if h.decodedBytes+e.now.size <= maxDecodedBytes {
			break
		}
		h.forget(key)
	}
	h.decoded[e.Key] = e.now
	h.decodedBytes += e.now.size
	return now
}

func (h *ManagerHistory) forget(key string) {
	if old := h.decoded[key]; old != nil {
		delete(h.decoded, key)
		h.decodedBytes -= old.size
	}
}

// hash hashes a decoded value.
func (h *ManagerHistory) hash(value any) (sum uint64) {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			sum += maphash.Comparable(h.seed, [2]uint64{maphash.String(h.seed, name), h.hash(field)})
		}
	case []any:
		for _, item := range value {
			sum = maphash.Comparable(h.seed, [2]uint64{sum, h.hash(item)})
		}
	case string:
		sum = maphash.String(h.seed, value)
	default:
		sum = maphash.String(h.seed, fmt.Sprint(value))
	}
	return sum
}

// DecodeValue is DecodeUnmasked for the value of an entry. The result may be shared.
func (o *Store) DecodeValue(e *Entry) (object.Object, error) {
	if e.now != nil {
		return e.now.object, nil
	}
	return o.DecodeUnmasked(e.Key, e.Value, e.Revision)
}

// DecodeBefore is DecodeValue for the value before it.
func (o *Store) DecodeBefore(e *Entry) (object.Object, error) {
	if e.before != nil {
		return e.before.object, nil
	}
	return o.DecodeUnmasked(e.Key, e.Before, e.Revision)
}

// Parse is ParseKey, and also notes whether a version returns to the managedFields of an earlier
// one. They then say nothing about this write. It must see the versions of a key in order.
func (h *ManagerHistory) Parse(v *past.Version) *Entry {
	e := h.reader.ParseKey(v)
	entries := model.Entries(h.decodeBoth(e).Fields)
	if e.Deleted || len(entries) == 0 {
		delete(h.last, e.Key)
		return e
	}
	if len(h.seen) >= maxSeen {
		clear(h.seen)
	}
	sum := h.hash([]any{e.Key, entries})
	e.writtenBack = h.seen[sum] && h.last[e.Key] != sum
	h.seen[sum], h.last[e.Key] = true, sum
	return e
}
