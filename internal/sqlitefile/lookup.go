package sqlitefile

import (
	"encoding/binary"
	"math"
	"os"
	"runtime/debug"
	"sync"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// Lookup reads single values from a database that is in use. Its methods may be called
// concurrently.
type Lookup struct {
	file    *os.File
	mapping *mapping
	Root    int64        // of table log; 0 disables lookups. Set it before the first use
	readers sync.Pool    // of *leafReader
	open    sync.RWMutex // readers hold it shared; close holds it alone

	mu         sync.Mutex
	depth      int              // how far the leaves are below the root; -1 if unknown
	inner      map[int64][]leaf // the children of inner pages
	generation int              // increases with each checkpoint
}

// innerPages is how many inner pages are cached. Each locates about 500 pages in
// 8 KiB.
const innerPages = 1024

// NewLookup returns a Lookup that finds nothing until Root is set.
func NewLookup(file *os.File) *Lookup {
	m := newMapping(file)
	return &Lookup{file: file, mapping: m, depth: -1, readers: sync.Pool{New: func() any { return &leafReader{file: file, mapping: m, window: 1} }}}
}

// Close waits for readers. Later lookups find nothing.
func (p *Lookup) Close() {
	p.open.Lock()
	defer p.open.Unlock()
	p.Root = 0
	p.mapping.close()
}

// Invalidate drops the cached inner pages. Call it before and after each checkpoint.
func (p *Lookup) Invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.depth, p.inner = -1, nil
	p.generation++
}

// Values sets values[i] to the value of record seqs[i], for each i in order, which is sorted
// by seq. It returns the indexes that it did not find, reusing order.
func (p *Lookup) Values(seqs []int64, order []int, values [][]byte, loan *eventlog.Loan) []int {
	p.open.RLock()
	defer p.open.RUnlock()
	if p.Root == 0 {
		return order
	}
	p.mapping.tick()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see leafReader.value
	r, _ := p.readers.Get().(*leafReader)
	defer p.readers.Put(r)
	r.buf = r.buf[:0] // a checkpoint may have written since it was read
	left := order[:0]
	at := branch{max: math.MinInt64}
	for _, i := range order {
		seq := seqs[i]
		if seq > at.max {
			at = p.branchOf(seq)
		}
		if page := at.leafOf(seq); page == 0 || !r.value(page, seq, loan, &values[i]) {
			left = append(left, i)
		}
	}
	return left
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
func (p *Lookup) branchOf(seq int64) branch {
	depth, generation := p.shape()
	if depth < 0 {
		return branch{max: seq}
	}
	at := branch{leaves: []leaf{{page: p.Root}}, max: math.MaxInt64}
	for range depth {
		leaves := p.children(at.leafOf(seq), generation)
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

// shape returns how far the leaves are below the root, and the generation for which this is
// true. The depth is negative if it is unknown.
func (p *Lookup) shape() (depth, generation int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.depth < 0 {
		var err error
		if p.depth, err = treeDepth(p.file, p.Root); err != nil {
			p.depth = -1
		}
	}
	return p.depth, p.generation
}

// children returns the children of an inner page, or none if it cannot be read.
func (p *Lookup) children(page int64, generation int) []leaf {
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
	if p.generation == generation {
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
			found = false // the file has become shorter, or the disk has failed
		}
	}()
	content, cells, err := r.readLeaf(page)
	for ; err == nil && len(cells) > 0; cells = cells[2:] {
		key, size, payload := leafCell(content, int(binary.BigEndian.Uint16(cells)))
		if payload == nil {
			return false
		}
		if key != seq {
			continue
		}
		if r.decode(page, key, payload, size) != nil {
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
