package pack

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/delta"
	"github.com/keelson-io/keelson/internal/history/segment"
)

const (
	// A block ends with the first key that takes it beyond blockBytes, before compression. Those of the index are smaller.
	blockBytes = 64 << 10
	// To read a value, its chain is decoded up to it. So a block also ends once the chain's values
	// add up to chainBytes, or its deltas to deltaBytes.
	chainBytes = 256 << 20
	deltaBytes = 1 << 20
)

// section collects the blocks of one kind.
type section struct {
	open      []byte // the current block
	versions  int64  // in it
	blocks    int64
	sealed    []byte
	directory []byte
}

// seal ends the current block. last is the last field of its directory entry.
func (s *section) seal(e *segment.Encoder, last []byte) {
	if s.versions == 0 {
		return
	}
	data := e.Seal(s.open)
	s.sealed = append(s.sealed, data...)
	s.directory = append(appendNumbers(s.directory, int64(len(data)), s.versions), last...)
	s.open, s.versions = s.open[:0], 0
	s.blocks++
}

// drain moves the sealed blocks to w.
func (s *section) drain(w io.Writer) (err error) {
	if len(s.sealed) > 0 {
		_, err = w.Write(s.sealed)
		s.sealed = s.sealed[:0]
	}
	return err
}

// builder makes one pack.
type builder struct {
	sealer        segment.Encoder
	deltas        delta.Encoder
	index, values section
	tallies       Tallies
	writers       []string
	numbers       map[string]int64 // of the writers
	newestTime    int64

	key      string
	versions []Version // of key
	header   header    // of the previous entry in the block
	chain    struct {
		last           []byte
		values, deltas int // their sizes
	}
	scratch []byte
}

func newBuilder() *builder {
	return &builder{tallies: make(Tallies), writers: []string{""}, numbers: map[string]int64{"": 0}}
}

// add adds the next version. A thinned one extends a run that precedes it.
func (b *builder) add(key string, v Version, r *eventlog.Record) {
	if key != b.key {
		b.endKey()
		b.key = key
	}
	b.newestTime = max(b.newestTime, v.Time)
	if n := len(b.versions); n > 0 && b.versions[n-1].absorb(&v) {
		return
	}
	if b.chain.values > chainBytes || b.chain.deltas > deltaBytes {
		b.endValues()
	}
	mode := int64(noValue)
	b.scratch = b.scratch[:0]
	if !v.Is(Deleted) && v.Thinned == 0 {
		b.scratch = b.deltas.Append(b.scratch, b.chain.last, r.Value)
		mode = newChain
		if len(b.chain.last) > 0 {
			mode = sameChain
			b.chain.deltas += len(b.scratch)
		}
		b.chain.last = append(b.chain.last[:0], r.Value...)
		b.chain.values += len(r.Value)
	}
	out := appendNumbers(b.values.open, mode)
	for i, n := range (header{r.Seq, int64(r.Position), r.Revision.Sub, r.CreateRevision, r.Version, r.Lease}) {
		out = appendNumbers(out, n-b.header[i])
		b.header[i] = n
	}
	b.values.open = appendText(out, b.scratch)
	b.values.versions++
	v.delta = int32(len(b.scratch))
	b.versions = append(b.versions, v)
}

func (b *builder) endChain() { b.chain.last, b.chain.values, b.chain.deltas = b.chain.last[:0], 0, 0 }

func (b *builder) endValues() {
	b.values.seal(&b.sealer, appendNumbers(nil, int64(len(b.values.open))))
	b.header = header{}
	b.endChain()
}

func (b *builder) endKey() {
	if len(b.versions) == 0 {
		return
	}
	var before Version
	table := b.scratch[:0]
	for _, v := range b.versions {
		if _, ok := b.numbers[v.Writer]; !ok {
			b.numbers[v.Writer] = int64(len(b.writers))
			b.writers = append(b.writers, v.Writer)
		}
		if v.Thinned > 0 && v.Intent != 0 {
			v.Size = v.Thinned
		}
		table = appendNumbers(table, v.Revision-before.Revision, v.Time-before.Time, int64(v.Flags|thinned.If(v.Thinned > 0)),
			b.numbers[v.Writer], int64(v.Size-before.Size), int64(v.delta), int64(v.Intent-before.Intent))
		if v.Thinned > 0 {
			table = appendNumbers(table, int64(v.Thinned), v.Last-v.Revision)
		}
		before = v
	}
	b.index.open = appendText(appendNumbers(appendText(b.index.open, b.key), int64(len(b.versions))), table)
	b.index.versions += int64(len(b.versions))
	b.versions = b.versions[:0]
	b.endChain()
	if len(b.index.open) >= blockBytes/4 {
		b.index.seal(&b.sealer, appendText(nil, b.key))
	}
	if len(b.values.open) >= blockBytes {
		b.endValues()
	}
}

// finish returns what precedes the values.
func (b *builder) finish() []byte {
	b.endKey()
	b.endValues()
	b.index.seal(&b.sealer, appendText(nil, b.key))
	tallies := bytes.Clone(b.sealer.Seal(b.tallies.encode()))
	directory := appendNumbers(nil, format, b.newestTime, int64(len(b.writers)-1))
	for _, writer := range b.writers[1:] {
		directory = appendText(directory, writer)
	}
	directory = append(appendNumbers(directory, b.index.blocks), b.index.directory...)
	directory = append(appendNumbers(directory, int64(len(tallies)), b.values.blocks), b.values.directory...)
	directory = b.sealer.Seal(directory)
	return slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(directory))), directory, b.index.sealed, tallies)
}

// FromSegment makes the pack for the payload of a plain segment. It is head, followed by what is written to values.
// It is only for reading and merging, and must not be stored.
func FromSegment(values io.Writer, payload []byte) (head []byte, err error) {
	b := newBuilder()
	b.sealer.Scratch = true
	var records []*eventlog.Record
	for len(payload) > 0 {
		r, rest, err := segment.Next(payload)
		if r.Revision.Main != tallyRevision {
			records = append(records, &r)
		} else if err == nil {
			err = decodeTallies(r.Value, b.tallies.Add)
		}
		if err != nil {
			return nil, err
		}
		payload = rest
	}
	slices.SortFunc(records, func(a, b *eventlog.Record) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Revision.Main, b.Revision.Main), cmp.Compare(a.Revision.Sub, b.Revision.Sub))
	})
	var d Describer
	for _, r := range records {
		b.add(string(r.Key), d.Describe(r), r)
		if err := b.values.drain(values); err != nil {
			return nil, err
		}
	}
	return b.finish(), b.values.drain(values)
}

// Merge makes one pack with the contents of several, except the versions that the earlier ones have too.
// It thins out the versions that thin selects. The pack is head, followed by what Merge writes to values.
func Merge(ctx context.Context, values io.Writer, earlier, packs []*Pack, thin func(*Version) bool) (head []byte, err error) {
	b := newBuilder()
	readers := make(map[*Pack]*Values)
	for _, p := range packs {
		readers[p] = new(Values)
		if err := p.Tallies(b.tallies.Add); err != nil {
			return nil, err
		}
	}
	err = Scan(ctx, slices.Concat(earlier, packs), Everything, nil, func(key string, versions []Version) error {
		for _, v := range versions {
			if readers[v.Pack] == nil {
				continue
			}
			if v.Thinned == 0 && thin(&v) {
				b.tallies.Count(key, &v)
				v.Thinned, v.Size, v.Writer = 1, 0, ""
			}
			r, err := readers[v.Pack].Read(&v)
			if err != nil {
				return err
			}
			b.add(key, v, &r)
			if err := b.values.drain(values); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return b.finish(), b.values.drain(values)
}
