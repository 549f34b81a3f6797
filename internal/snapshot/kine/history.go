package kine

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Names that kine uses itself.
const (
	compactKey    = "compact_rev_key"           // kine's own row; for clients, the key below
	apiCompactKey = "compact_rev_key_apiserver" // where kine stores kube-apiserver's compact_rev_key
)

// row is a row of the table. The value is left out where it is not needed.
type row struct {
	id       int64
	name     []byte
	created  bool
	deleted  bool
	create   int64 // create_revision; 0 for a creation and for deletions
	previous int64 // prev_revision; for compactKey, the compact revision
	lease    int64
	value    []byte
}

// fills reports whether the row only stands for an id that was never used.
func (r *row) fills() bool {
	return r.deleted && !r.created && r.previous == 0 && string(r.name) == fmt.Sprint("gap-", r.id)
}

// internal reports whether the row does not belong to a client.
func (r *row) internal() bool { return string(r.name) == compactKey || r.fills() }

// spellings has the name of each live key by the id of its newest row. kine's table on MySQL
// ignores case and trailing spaces, so a row may update or delete a key under another spelling.
type spellings map[int64]string

// correct gives a row the name of the key that it changes. It takes the rows in order of id.
func (s spellings) correct(r *row) {
	name, ok := s[r.previous]
	if ok && !r.created && strings.EqualFold(strings.TrimRight(name, " "), strings.TrimRight(string(r.name), " ")) {
		r.name = append(r.name[:0], name...)
		delete(s, r.previous)
	}
	if !r.deleted {
		s[r.id] = string(r.name)
	}
}

// version is the part of a key's last version that its next version depends on.
type version struct {
	create, version int64
	alive           bool
}

// history converts rows, in order of id, to records.
type history struct {
	record eventlog.Record // reused for each row
	last   map[string]version
}

func newHistory() *history { return &history{last: make(map[string]version)} }

// next returns the record of a row. It is valid until the next call. It is nil if the row
// deletes a key that was deleted already.
func (h *history) next(r *row) *eventlog.Record {
	prev, known := h.last[string(r.name)]
	h.record = eventlog.Record{Revision: eventlog.Revision{Main: r.id}, Key: r.name}
	if r.deleted {
		h.last[string(r.name)] = version{}
		h.record.Kind = eventlog.KindDelete
		h.record.Key = clientName(r.name)
		if known && !prev.alive {
			return nil
		}
		return &h.record
	}
	v := version{alive: true}
	switch {
	case r.created, known && !prev.alive:
		v.create, v.version = r.id, 1
	case known:
		v.create, v.version = prev.create, prev.version+1
	default:
		v.create, v.version = r.create, 2
	}
	if v.create < 1 || v.create > r.id {
		v.create = r.id
	}
	h.last[string(r.name)] = v
	h.record.Kind = eventlog.KindPut
	h.record.CreateRevision, h.record.Version, h.record.Lease = v.create, v.version, max(r.lease, 0)
	h.record.Key, h.record.Value = clientName(r.name), r.value
	if string(r.name) == apiCompactKey {
		h.record.Version, h.record.Value = splitVersion(r.value, v.version)
	}
	return &h.record
}

// clientName returns the name of a key as clients know it.
func clientName(name []byte) []byte {
	if string(name) == apiCompactKey {
		return []byte(compactKey)
	}
	return name
}

// splitVersion splits "version|value". Old releases of kine stored only the version, and
// gave clients the value 0.
func splitVersion(stored []byte, counted int64) (int64, []byte) {
	text, value, ok := bytes.Cut(stored, []byte("|"))
	if !ok {
		value = []byte("0")
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || n < 1 {
		return counted, value
	}
	return n, value
}
