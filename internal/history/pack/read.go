package pack

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/delta"
	"github.com/keelson-io/keelson/internal/history/segment"
)

// File is a stored pack.
type File struct {
	Size    int64
	ReadAt  func(offset, length int64) ([]byte, error)
	Damaged func(cause error) error // returns the error to report
	Decoder *segment.Decoder        // may be shared by the packs of one goroutine
	Until   int64                   // versions of later revisions are ignored

	// For storage with slow round trips. Packs that are read together have the same Fetch, or none.
	Name  string
	Fetch Fetch
	Head  []byte // the start of the file, if it has been read

	// Purged selects the versions to read as purged, whether or not the pack has their values. It may be nil.
	Purged func(key []byte, revision int64) bool
}

// Pack is an opened pack, for one goroutine.
type Pack struct {
	NewestTime int64 // of its versions

	file          File
	window        []byte // a part of the file that was read ahead
	windowAt      int64
	writers       []string
	index, values []block
	tallies       block
}

// block is an entry of the directory.
type block struct {
	offset, size int64
	first, end   int64  // the numbers of its versions
	lastKey      string // of an index block
	rawSize      int64  // of a block of values
}

// readAhead saves round trips to a database: the directory and the index are read in order.
const readAhead = 64 << 10

// Open reads the directory of a pack.
func Open(file File) (*Pack, error) {
	p := &Pack{file: file, window: file.Head, writers: []string{""}}
	length, err := p.read(block{size: 4}, readAhead)
	if err != nil {
		return nil, err
	}
	at := block{offset: 4, size: int64(binary.BigEndian.Uint32(length))}
	data, err := p.unseal(at, readAhead, nil)
	if err != nil {
		return nil, err
	}
	in := input{data: data}
	if version := in.number(); version != format {
		return nil, fmt.Errorf("the history has format %d, and this keelson reads format %d: use a newer keelson", version, format)
	}
	p.NewestTime = in.number()
	for range in.count() {
		p.writers = append(p.writers, string(in.text()))
	}
	next := func() block {
		return block{offset: at.offset + at.size, size: in.upTo(file.Size), first: at.end, end: at.end + in.upTo(math.MaxInt32)}
	}
	for range in.count() {
		at = next()
		at.lastKey = string(in.text())
		p.index = append(p.index, at)
	}
	versions := at.end
	at = block{offset: at.offset + at.size, size: in.upTo(file.Size)}
	p.tallies = at
	for range in.count() {
		at = next()
		at.rawSize = max(in.number(), 1)
		p.values = append(p.values, at)
	}
	if in.err != nil || at.end != versions || at.offset+at.size != file.Size {
		return nil, file.Damaged(errMalformed)
	}
	return p, nil
}

func (p *Pack) read(b block, ahead int64) ([]byte, error) {
	if from := b.offset - p.windowAt; from >= 0 && from+b.size <= int64(len(p.window)) {
		return p.window[from : from+b.size], nil
	}
	data, err := p.file.ReadAt(b.offset, min(max(b.size, ahead), p.file.Size-b.offset))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) < b.size {
		return nil, p.file.Damaged(errMalformed)
	}
	if ahead > 0 {
		p.window, p.windowAt = data, b.offset
	}
	return data[:b.size], nil
}

func (p *Pack) unseal(b block, ahead int64, buffer []byte) ([]byte, error) {
	data, err := p.read(b, ahead)
	if err != nil {
		return nil, err
	}
	return p.decode(data, buffer)
}

func (p *Pack) decode(sealed, buffer []byte) ([]byte, error) {
	data, err := p.file.Decoder.Unseal(sealed, buffer[:0])
	if err != nil {
		return nil, p.file.Damaged(err)
	}
	return data, nil
}

// Tallies calls fn with the writes whose versions were thinned out, or never kept.
func (p *Pack) Tallies(fn func(Tally)) error {
	data, err := p.unseal(p.tallies, 0, nil)
	if err == nil && decodeTallies(data, fn) != nil {
		err = p.file.Damaged(errMalformed)
	}
	return err
}

func (v *Version) block() *block {
	blocks := v.Pack.values
	return &blocks[sort.Search(len(blocks), func(i int) bool { return blocks[i].end > v.Ref })]
}

// Cost estimates the bytes that a version takes in its pack.
func (v *Version) Cost() int64 {
	const overhead = 8
	b := v.block()
	return overhead + int64(v.delta)*b.size/b.rawSize
}

// Values reads the values of packs, fastest in their stored order. The zero value works.
type Values struct {
	block        *block
	data         []byte
	entries      []entry
	decoded      int // value is the newest one among this many entries
	value, spare []byte

	expected []*Version
	fetched  map[*block][]byte // sealed
}

type entry struct {
	header
	mode  int64
	chain int // the entry with which its chain begins
	delta []byte
}

// Read returns the record of a version, without its key. The value is valid until the next call.
func (r *Values) Read(v *Version) (eventlog.Record, error) {
	if err := r.load(v); err != nil {
		return eventlog.Record{}, err
	}
	i := int(v.Ref - r.block.first)
	h := r.entries[i].header
	record := eventlog.Record{
		Kind: eventlog.KindPut, Time: v.Time, Revision: eventlog.Revision{Main: v.Revision, Sub: h[2]},
		Seq: h[0], Position: eventlog.Position(h[1]), CreateRevision: h[3], Version: h[4], Lease: h[5],
	}
	switch {
	case v.Is(Deleted):
		record.Kind = eventlog.KindDelete
	case v.Is(Purged):
		record.Value = []byte(PurgedValue)
	case v.Thinned > 0:
		record.Value = []byte(ThinnedValue)
	case r.decode(i) != nil || len(r.value) != int(v.Size):
		return record, v.Pack.file.Damaged(errMalformed)
	case v.Size == 0:
		record.Value = []byte{}
	default:
		record.Value = r.value
	}
	if i == len(r.entries)-1 && len(r.data) > 4*blockBytes { // a merge has many readers
		*r = Values{expected: r.expected, fetched: r.fetched}
	}
	return record, nil
}

func (r *Values) load(v *Version) (err error) {
	b := v.block()
	if b == r.block {
		return nil
	}
	r.block, r.entries, r.decoded = nil, r.entries[:0], 0
	r.prefetch(v)
	if sealed := r.fetched[b]; sealed != nil {
		r.data, err = v.Pack.decode(sealed, r.data)
	} else {
		r.data, err = v.Pack.unseal(*b, 0, r.data)
	}
	if err != nil {
		return err
	}
	var e entry
	in := input{data: r.data}
	for len(in.data) > 0 {
		if e.mode = in.number(); e.mode == newChain {
			e.chain = len(r.entries)
		}
		for i := range e.header {
			e.header[i] += in.number()
		}
		e.delta = in.text()
		r.entries = append(r.entries, e)
	}
	if in.err != nil || int64(len(r.entries)) != b.end-b.first {
		return v.Pack.file.Damaged(errMalformed)
	}
	r.block = b
	return nil
}

func (r *Values) decode(i int) error {
	if chain := r.entries[i].chain; r.decoded < chain || r.decoded > i+1 {
		r.decoded = chain
	}
	for ; r.decoded <= i; r.decoded++ {
		if e := &r.entries[r.decoded]; e.mode != noValue {
			next, err := delta.Apply(r.spare, r.value, e.delta)
			if err != nil {
				return err
			}
			r.value, r.spare = next, r.value
		}
	}
	return nil
}
