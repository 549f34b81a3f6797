// Package pack is the indexed form of the retained history. A pack has versions in order of key
// and revision, and stores each value as a delta from the one before it:
//
//	pack       length(4 bytes) directory index… tallies values…
//	directory  format=1 newestTime count writer… count (bytes versions lastKey)… bytes count (bytes versions rawBytes)…
//	index      (key count length (revision time flags writer size cost intent [thinned span])…)…
//	tallies    (key writer revision count bytes first last)…
//	values     (mode seq position sub created version lease delta)…
//
// Numbers are varints, and texts follow their length. Revisions, times, sizes, intents and the numbers of
// a value are differences from the previous entry. Each part is sealed by package segment, so it
// can be read and verified alone, and a query decompresses only the values that it returns.
//
// The size of a run is the number of versions that are known to have its intent. Earlier releases extend
// a run without comparing intents, but leave its size alone.
package pack

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

const format = 1

// ThinnedValue takes the place of the values that a full history has given up.
const ThinnedValue = "keelson: this version was thinned out of the full history; a backup may have it"

// PurgedValue takes the place of purged values.
const PurgedValue = "keelson: this version was purged"

// Flags describe a version.
type Flags uint8

// The flags. Package kubemeta explains Status, Deleting and Turnover.
const (
	Deleted Flags = 1 << iota
	Created
	thinned // only in the stored form
	Status
	Deleting
	Turnover
	Purged // of a run; earlier releases take it for thinned
)

// Version is what an index says about a version of a key, or about a run of thinned versions.
type Version struct {
	Pack *Pack // nil if it is in the log
	Ref  int64 // its number in the pack, or its seq in the log

	Revision int64
	Last     int64 // the revision of the last version in a run; otherwise Revision
	Time     int64 // in Unix seconds; 0 if unknown
	Writer   string
	Size     int32  // of the value
	Thinned  int32  // the number of versions in a run; otherwise 0
	delta    int32  // the size of its delta
	Intent   uint32 // see kubemeta.Meta; 0 if unknown, or if the versions of a run differ
	Flags    Flags
}

// Is reports whether v has any of the flags.
func (v *Version) Is(flags Flags) bool { return v.Flags&flags != 0 }

// Milestone reports whether versions[i] creates its key, deletes it, or begins its deletion.
func Milestone(versions []Version, i int) bool {
	v := &versions[i]
	return v.Is(Created|Deleted) || i > 0 && v.Is(Deleting) && !versions[i-1].Is(Deleting)
}

// StatusOnly reports whether versions[i], or each version of that run, is known to differ from its predecessor only in status.
func StatusOnly(versions []Version, i int) bool {
	return i > 0 && versions[i].Intent != 0 && versions[i].Intent == versions[i-1].Intent
}

// Describer derives versions from records. It knows more if the records of a key follow each other.
type Describer struct {
	key    []byte
	before kubemeta.Meta
}

// Describe returns the version of a put or delete.
func (d *Describer) Describe(r *eventlog.Record) Version {
	created := r.CreateRevision == r.Revision.Main
	if created || !bytes.Equal(r.Key, d.key) {
		d.key, d.before = append(d.key[:0], r.Key...), kubemeta.Meta{}
	}
	meta := kubemeta.Read(r.Value)
	writer, status := meta.Writer(d.before, r.Time)
	d.before = meta
	return Version{
		Ref: r.Seq, Revision: r.Revision.Main, Last: r.Revision.Main, Time: r.Time, Writer: writer, Size: int32(len(r.Value)), Intent: meta.Intent,
		Flags: Deleted.If(r.Kind == eventlog.KindDelete) | Created.If(created) | Status.If(status) |
			Deleting.If(meta.Deleting) | Turnover.If(meta.Turnover),
	}
}

// If returns f or nothing.
func (f Flags) If(set bool) Flags {
	if set {
		return f
	}
	return 0
}

// The modes of an entry in a block of values.
const (
	noValue = iota
	newChain
	sameChain
)

// header has the fields of a record that the index lacks.
type header [6]int64

var errMalformed = fmt.Errorf("%w: a part of the pack cannot be decoded", eventlog.ErrCorrupt)

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

func appendText[T string | []byte](dst []byte, text T) []byte {
	return append(binary.AppendVarint(dst, int64(len(text))), text...)
}

// input decodes a part. After an error, it is empty and returns zeros.
type input struct {
	data []byte
	err  error
}

func (in *input) fail() { in.data, in.err = nil, errMalformed }

func (in *input) number() int64 {
	if len(in.data) > 0 && in.data[0] < 0x80 { // most are small, and a scan reads millions
		zigzag := int64(in.data[0])
		in.data = in.data[1:]
		return zigzag>>1 ^ -(zigzag & 1)
	}
	value, n := binary.Varint(in.data)
	if n <= 0 {
		in.fail()
		return 0
	}
	in.data = in.data[n:]
	return value
}

// upTo reads a number from 0 to limit.
func (in *input) upTo(limit int64) int64 {
	n := in.number()
	if n < 0 || n > limit {
		in.fail()
		return 0
	}
	return n
}

// count reads the number of the items or bytes that follow.
func (in *input) count() int64 {
	n := in.number()
	if n < 0 || n > int64(len(in.data)) {
		in.fail()
		return 0
	}
	return n
}

func (in *input) text() []byte {
	n := in.count()
	text := in.data[:n]
	in.data = in.data[n:]
	return text
}
