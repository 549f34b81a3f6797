package snapshot

import (
	"github.com/keelson-io/keelson/internal/format/mvcc"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// AppendRevision appends the key under which etcd stores a version.
func AppendRevision(dst []byte, r eventlog.Revision, tombstone bool) []byte {
	return mvcc.AppendRevision(dst, r, tombstone)
}

// SizeRevision returns how many bytes AppendRevision appends.
func SizeRevision(tombstone bool) int { return mvcc.SizeRevision(tombstone) }

// AppendKeyValue appends r as an encoded mvccpb.KeyValue.
func AppendKeyValue(dst []byte, r *eventlog.Record) []byte { return mvcc.AppendKeyValue(dst, r) }

// SizeKeyValue returns how many bytes AppendKeyValue appends if r's value has valueSize bytes.
func SizeKeyValue(r *eventlog.Record, valueSize int) int { return mvcc.SizeKeyValue(r, valueSize) }

// ParseKeyValue reverses AppendKeyValue and returns the mod revision. r then refers to src.
func ParseKeyValue(src []byte, r *eventlog.Record) (mod int64, ok bool) {
	return mvcc.ParseKeyValue(src, r)
}

// Hasher computes etcd's HashKV.
type Hasher = mvcc.Hasher

// NewHasher returns a Hasher without any versions.
func NewHasher() *Hasher { return mvcc.NewHasher() }
