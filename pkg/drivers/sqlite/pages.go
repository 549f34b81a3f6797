package sqlite

import (
	"encoding/binary"
	"math"
	"os"
	"runtime/debug"
	"sync"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// pages finds records in the database file without SQLite, which takes several times as
// long per record. Meanwhile checkpoints may write to the file, and some records are only
// in the WAL. That does no harm: a row never changes, and its checksums cover its seq. So
// a row with correct checksums is the record. If a record is not found or looks damaged,
// SQLite decides.
type pages struct {
	file    *os.File
	mapping *mapping
	root    int64        // root page of table log, set by open; 0 if only SQLite can read the file
	readers sync.Pool    // of *leafReader
	open    sync.RWMutex // readers hold it shared; close holds it alone

	mu    sync.Mutex
	depth int              // how far the leaves are below the root; -1 if unknown
	inner map[int64][]leaf // the children of inner pages
	round int              // increases with each checkpoint
}

// innerPages is how many inner pages are cached. Each has the places of about 500 others,
// in 8 KiB.
const innerPages = 1024

func newPages(file *os.File) *pages {
	m := newMapping(file)
	return &pages{file: file, mapping: m, depth: -1, readers: sync.Pool{New: func() any { return &leafReader{file: file, mapping: m, window: 1} }}}
}

// close waits for readers. Afterwards nothing is found any more.
func (p *pages) close() {
	p.open.Lock()
	defer p.open.Unlock()
	p.root = 0
	p.mapping.close()
}

// forget is called before and after a checkpoint, which may change the tree.
func (p *pages) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.depth, p.inner = -1, nil
	p.round++
}

// take finds as many values of f as it can. The others stay in f.order.
func (p *pages) take(f *fetch) {
	p.open.RLock()
	defer p.open.RUnlock()
	if p.root == 0 {
		return
	}
	p.mapping.tick()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see leafReader.value
	r, _ := p.readers.Get().(*leafReader)
	defer p.readers.Put(r)
	r.buf = r.buf[:0] // a checkpoint may have written since it was read
	left := f.order[:0]
	at := branch{max: math.MinInt64}
	for _, i := range f.order {
		seq := f.seqs[i]
		if seq > at.max {
			at = p.branchOf(seq)
		}
		if page := at.leafOf(seq); page == 0 || !r.value(page, seq, f.loan, &f.values[i]) {
			left = append(left, i)
		}
	}
	f.order = left
}

// branch has the leaves of one inner page. Their keys are at most max.
type branch struct {
	leaves []leaf // empty if it was not found
	at     int    // index in leaves of the last leaf that was asked for
	max    int64
}

// leafOf returns the leaf that could have seq, or 0. Callers ask for increasing seqs, so
// it searches forward in growing steps.
func (b *branch) leafOf(seq int64) (page int64) {
	last := len(b.leaves) - 1
	if last < 0 {
		return 0
	}
	low, high := b.at, b.at
	for step := 1; high < last && b.leaves[high].max < seq; step *= 2 {
		low, high = high+1, min(high+step, last)
	}
	for low < high { // the last leaf has all higher keys
		if middle := (low + high) / 2; b.leaves[middle].max < seq {
			low = middle + 1
		} else {
			high = middle
		}
	}
	b.at = low
	return b.leaves[low].page
}

// branchOf returns the branch that could have seq.
func (p *pages) branchOf(seq int64) branch {
	depth, round := p.shape()
	if depth < 0 {
		return branch{max: seq}
	}
	at := branch{leaves: []leaf{{page: p.root}}, max: math.MaxInt64}
	for range depth {
		leaves := p.children(at.leafOf(seq), round)
		if len(leaves) == 0 {
			return branch{max: seq}
		}
		if at.at < len(at.leaves)-1 {
			at.max = at.leaves[at.at].max
		}
		at = branch{leaves: leaves, max: at.max}
	}
	return at
}

// shape returns how far the leaves are below the root, and the round for which this is
// true. The depth is negative if it is unknown.
func (p *pages) shape() (depth, round int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.depth < 0 {
		t := tree{file: p.file}
		var err error
		if p.depth, err = t.depth(p.root); err != nil {
			p.depth = -1
		}
	}
	return p.depth, p.round
}

// children returns the children of an inner page, or none if it cannot be read.
func (p *pages) children(page int64, round int) []leaf {
	p.mu.Lock()
	known := p.inner[page]
	p.mu.Unlock()
	if known != nil {
		return known
	}
	content, err := readPage(p.file, page)
	if err != nil {
		return nil
	}
	children, err := innerCells(page, content)
	if err != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.round == round {
		if p.inner == nil || len(p.inner) >= innerPages {
			p.inner = make(map[int64][]leaf)
		}
		p.inner[page] = children
	}
	return children
}

// value reads the value of record seq from a leaf. It reports whether the record is there
// and has correct checksums. A mapped page may change meanwhile, so it verifies a copy.
func (r *leafReader) value(page, seq int64, loan *eventlog.Loan, value *[]byte) (found bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, fault := r.(interface{ Addr() uintptr }); !fault {
				panic(r)
			}
			found = false // the file has become shorter, or the disk does not answer
		}
	}()
	content, err := r.read(page)
	if err != nil || content[0] != leafKind {
		return false
	}
	cells, err := cellOffsets(page, content, leafHeader)
	if err != nil {
		return false
	}
	for ; len(cells) > 0; cells = cells[2:] {
		at := int(binary.BigEndian.Uint16(cells))
		if at >= pageSize {
			return false
		}
		size, n := varint(content[at:])
		key, m := varint(content[at+n:])
		if n == 0 || m == 0 || size < 0 || size > maxPayload {
			return false
		}
		if key != seq {
			continue
		}
		if r.decode(page, key, content[at+n+m:], int(size)) != nil {
			return false
		}
		r.header = append(r.header[:0], r.row.Header...)
		r.row.Header = r.header
		r.row.Value = loan.Clone(r.row.Value)
		record, err := r.row.Record()
		if err != nil {
			return false
		}
		*value = record.Value
		return true
	}
	return false
}
