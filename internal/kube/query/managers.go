package query

import (
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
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

// decode returns the decoding of a value, if that may be shared.
func (h *ManagerHistory) decode(e *Entry, value []byte) *decoding {
	o, err := h.reader.DecodeUnmasked(e.Key, value, e.Revision) // changeOf reports the error
	if err != nil || h.reader.masksChange(e.Key, o) {
		return nil
	}
	return &decoding{o, len(value), maphash.Bytes(h.seed, value)}
}

// decodeBoth sets the decodings of an entry.
func (h *ManagerHistory) decodeBoth(e *Entry) {
	if e.before = h.decoded[e.Key]; e.before == nil || e.before.sum != maphash.Bytes(h.seed, e.Before) {
		e.before = h.decode(e, e.Before)
	}
	h.forget(e.Key)
	if e.now = h.decode(e, e.Value); e.now == nil {
		return
	}
	if e.before == nil && e.Before != nil { // it may be a Secret, and then both are masked
		e.now = nil
		return
	}
	for key := range h.decoded { // in random order
		if h.decodedBytes+e.now.size <= maxDecodedBytes {
			break
		}
		h.forget(key)
	}
	h.decoded[e.Key] = e.now
	h.decodedBytes += e.now.size
}

func (h *ManagerHistory) forget(key string) {
	if old := h.decoded[key]; old != nil {
		delete(h.decoded, key)
		h.decodedBytes -= old.size
	}
}

// hash returns a hash of a key and the managedFields in its value; 0 if there are none.
func (h *ManagerHistory) hash(key string, value []byte) uint64 {
	var sum maphash.Hash
	sum.SetSeed(h.seed)
	_, _ = sum.WriteString(key) // a hash never fails
	plain, _ := h.reader.Keys.Decrypt(key, value)
	entries := slices.Collect(kubemeta.ManagedFields(plain))
	if len(entries) == 0 && len(plain) > 0 && kubemeta.Read(plain).Intent == 0 { // such as CBOR
		decoded, _ := object.Decode(plain, 0)
		for _, entry := range model.Entries(decoded.Fields) {
			entries = append(entries, fmt.Append(nil, entry)) // it sorts the keys of maps
		}
	}
	if len(entries) == 0 {
		return 0
	}
	for _, entry := range entries {
		_, _ = sum.Write(entry)
	}
	return sum.Sum64()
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

// Parse is ParseKey and Note. It also decodes the version and the one before it.
func (h *ManagerHistory) Parse(v *past.Version) *Entry {
	e := h.reader.ParseKey(v)
	e.writtenBack = h.Note(v)
	h.decodeBoth(e)
	return e
}

// Note reports whether a version returns to the managedFields of an earlier one. They then say nothing about
// this write. It decodes nothing. Note or Parse must see the versions of a key in order.
func (h *ManagerHistory) Note(v *past.Version) (writtenBack bool) {
	key := string(v.Key)
	sum := h.hash(key, v.Value)
	if sum == 0 {
		delete(h.last, key)
		return false
	}
	if len(h.seen) >= maxSeen {
		clear(h.seen)
	}
	if _, known := h.last[key]; !known && v.Before != nil {
		h.last[key] = h.hash(key, v.Before)
		h.seen[h.last[key]] = true
	}
	writtenBack = h.seen[sum] && h.last[key] != sum
	h.seen[sum], h.last[key] = true, sum
	return writtenBack
}
