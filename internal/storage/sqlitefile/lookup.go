package sqlitefile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"sort"
	"sync"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Lookup reads single values from a database that is in use. Its methods may be called
// concurrently.
type Lookup struct {
	file    *os.File
	mapping *mapping
	Root    int64        // of table log; 0 disables lookups. Set it before the first use
	readers sync.Pool    // of *valueReader
	open    sync.RWMutex // readers hold it shared; close holds it alone

	mu         sync.Mutex
	depth      int              // how far the leaves are below the root; -1 if unknown
	inner      map[int64][]byte // the content of inner pages
	generation int              // increases with each checkpoint
}

// innerPages is how many inner pages are cached. Each locates about 400 leaves.
// The upper levels are read first, so they are always among the cached pages.
const innerPages = 2048

// NewLookup returns a Lookup that finds nothing until Root is set.
func NewLookup(file *os.File) *Lookup {
	p := &Lookup{file: file, mapping: newMapping(file), depth: -1}
	p.readers.New = func() any {
		r := &valueReader{disk: diskReader{file: file, mapping: p.mapping}}
		r.leafReader = leafReader{file: &r.disk, mapping: p.mapping, window: 1}
		return r
	}
	return p
}

// valueReader looks up values for one goroutine.
type valueReader struct {
	leafReader
	disk  diskReader
	inner [PageSize]byte // an inner page that is not cached
}

var errNotCached = errors.New("not in the page cache")

// diskReader lets a number of reads wait for the disk. A later read that misses the page
// cache only starts the transfer, and fails.
type diskReader struct {
	file    *os.File
	mapping *mapping
	waits   int  // how many more reads may wait
	missed  bool // a read has failed in this way
}

func (d *diskReader) ReadAt(b []byte, at int64) (int, error) {
	d.waits--
	n, err := readCached(d.file, b, at)
	if !errors.Is(err, errNotCached) {
		return n, err
	}
	d.mapping.missed(at)
	if d.missed = d.waits < 0; d.missed {
		return 0, err
	}
	return d.file.ReadAt(b, at)
}

// prefetchedPages is how many of the pages of each value are requested in parallel with
// those of other values.
const prefetchedPages = 4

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
// by seq. It returns the indexes that it did not find, in the same order.
//
// Values that are not in the page cache take several passes. Each pass requests the next
// page of all of them, so that the disk serves many reads at once.
func (p *Lookup) Values(seqs []int64, order []int, values [][]byte, loan *eventlog.Loan) []int {
	p.open.RLock()
	defer p.open.RUnlock()
	if p.Root == 0 {
		return order
	}
	p.mapping.tick()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see leafReader.value
	r, _ := p.readers.Get().(*valueReader)
	defer p.readers.Put(r)
	var left []int
	for pass := 0; len(order) > 0; pass++ {
		waits := pass
		if pass == prefetchedPages || len(order) == 1 {
			waits = math.MaxInt
		}
		r.buf = r.buf[:0] // a checkpoint may have written since it was read
		missed := order[:0]
		at := branch{max: math.MinInt64}
		for _, i := range order {
			seq := seqs[i]
			if seq > at.max {
				at = p.branchOf(r, seq)
			}
			r.disk.waits, r.disk.missed = waits, false
			switch page := at.childOf(seq); {
			case page != 0 && r.value(page, seq, loan, &values[i]):
			case r.disk.missed:
				missed = append(missed, i)
			default:
				left = append(left, i)
			}
		}
		order = missed
	}
	slices.SortFunc(left, func(i, j int) int { return cmp.Compare(seqs[i], seqs[j]) })
	return left
}

// branch is an inner page, which is searched without decoding it. The zero branch has no
// children.
type branch struct {
	content []byte
	cells   []byte // the offsets of its cells
	max     int64  // no key below it is higher

	child    int64 // the result of the last search
	childMax int64 // no key below child is higher
}

// childOf returns the page that could have seq, or 0. Callers ask for increasing seqs.
func (b *branch) childOf(seq int64) (page int64) {
	if b.content == nil || b.child != 0 && seq <= b.childMax {
		return b.child
	}
	cell := func(i int) (page, key int64) {
		at := min(int(binary.BigEndian.Uint16(b.cells[2*i:])), PageSize-4)
		key, _ = varint(b.content[at+4:])
		return int64(binary.BigEndian.Uint32(b.content[at:])), key
	}
	n := len(b.cells) / 2
	if i := sort.Search(n, func(i int) bool { _, key := cell(i); return key >= seq }); i < n {
		b.child, b.childMax = cell(i)
	} else { // the last child has all higher keys
		b.child, b.childMax = int64(binary.BigEndian.Uint32(b.content[8:])), b.max
	}
	return b.child
}

// branchOf returns the lowest branch that could have seq. It is valid until the next call with r.
func (p *Lookup) branchOf(r *valueReader, seq int64) branch {
	depth, generation := p.shape()
	if depth < 0 {
		return branch{max: seq}
	}
	at := branch{child: p.Root, childMax: math.MaxInt64, max: math.MaxInt64}
	for range depth {
		page := at.childOf(seq)
		content := p.innerPage(r, page, generation)
		if content == nil {
			return branch{max: seq}
		}
		cells, err := cellOffsets(page, content, innerHeader)
		if err != nil {
			return branch{max: seq}
		}
		at = branch{content: content, cells: cells, max: at.childMax}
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

// innerPage returns the content of an inner page, or nil if it cannot be read. It is valid
// until the next call with r.
func (p *Lookup) innerPage(r *valueReader, page int64, generation int) []byte {
	p.mu.Lock()
	known := p.inner[page]
	p.mu.Unlock()
	if known != nil {
		return known
	}
	content := r.inner[:]
	if fillPage(p.file, page, content) != nil || content[0] != innerKind {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.generation == generation && len(p.inner) < innerPages {
		if p.inner == nil {
			p.inner = make(map[int64][]byte)
		}
		p.inner[page] = slices.Clone(content)
	}
	return content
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
