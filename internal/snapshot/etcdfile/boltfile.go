package etcdfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"os"

	"github.com/keelson-io/keelson/internal/snapshot"
)

// boltFile reads a bbolt database without trusting its content. bbolt itself panics, in
// its own goroutines, if a page is damaged.
type boltFile struct {
	f        *os.File
	order    binary.ByteOrder
	pageSize int64
	meta     boltMeta
	buckets  map[string]boltBucket
	buf      []byte
	onRead   func(bytes int) error // called for each page, unless nil
}

// boltMeta is the content of a meta page.
type boltMeta struct {
	root        uint64 // page
	pages       uint64 // number of pages
	transaction uint64
}

// boltBucket is a bucket: its root page or, if it is small, its only leaf.
type boltBucket struct {
	root   uint64
	inline []byte
}

// damaged returns an ErrInvalid that says what is wrong with a database.
func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: the database is damaged: %s", snapshot.ErrInvalid, fmt.Sprintf(format, args...))
}

// metaSize is the size of a meta page's content. The last 8 bytes are its checksum.
const metaSize = 4*4 + 5*8 + 8

// openBolt reads the meta pages and the names of the buckets. The database is the first
// size bytes of f.
func openBolt(f *os.File, size int64) (*boltFile, error) {
	b := &boltFile{f: f, buckets: make(map[string]boltBucket)}
	if err := b.readMeta(size); err != nil {
		return nil, err
	}
	if want := b.pageSize * int64(b.meta.pages); size < want {
		return nil, fmt.Errorf("%w: it is incomplete: it has %d bytes of %d", snapshot.ErrInvalid, size, want)
	}
	err := b.walk(boltBucket{root: b.meta.root}, func(flags uint32, name, value []byte) error {
		if flags&flagBucket == 0 || len(value) < bucketSize {
			return damaged("%q is not a bucket", name)
		}
		bucket := boltBucket{root: b.order.Uint64(value)}
		if bucket.root == 0 {
			bucket.inline = bytes.Clone(value[bucketSize:])
		}
		b.buckets[string(name)] = bucket
		return nil
	})
	return b, err
}

// readMeta reads the meta page of the newest complete transaction. The second meta page
// is one page size into the file; that size depends on the machine that made the file.
func (b *boltFile) readMeta(size int64) error {
	head := make([]byte, headerSize+metaSize)
	found := false
	read := func(offset int64) {
		if _, err := b.f.ReadAt(head, offset); err != nil {
			return
		}
		content := head[headerSize:]
		for _, order := range [...]binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			h := fnv.New64a()
			h.Write(content[:metaSize-8])
			pageSize := int64(order.Uint32(content[8:]))
			transaction := order.Uint64(content[48:])
			whole := order.Uint32(content) == boltMagic && order.Uint32(content[4:]) == boltVersion && order.Uint64(content[56:]) == h.Sum64()
			sane := pageSize >= 512 && pageSize <= 1<<20 && pageSize&(pageSize-1) == 0 && order.Uint64(content[40:]) < 1<<40
			if whole && sane && (!found || transaction > b.meta.transaction) {
				found, b.order, b.pageSize = true, order, pageSize
				b.meta = boltMeta{root: order.Uint64(content[16:]), pages: order.Uint64(content[40:]), transaction: transaction}
			}
		}
	}
	read(0)
	if found {
		read(b.pageSize)
	}
	for offset := int64(512); !found && offset <= 1<<20 && offset < size; offset *= 2 {
		read(offset)
	}
	if !found {
		return damaged("both meta pages are damaged")
	}
	return nil
}

// walker walks through the pages of a bucket.
type walker struct {
	*boltFile
	seen map[uint64]uint64 // a bit for each page, 64 per entry; a map, since a damaged file may claim to have very many pages
	last []byte            // the last key
	any  bool
	fn   func(flags uint32, key, value []byte) error
}

const (
	maxDepth = 32 // more levels than any real database has

	// maxPage is larger than any real page with its overflow pages: the largest request
	// that a server can be configured to accept is 1 GiB.
	maxPage = 1<<30 + 1<<20

	// growBytes of a page are read first, and then as much again as was read. So memory
	// is not allocated for a size that the page only claims to have.
	growBytes = 1 << 20
)

// walk calls fn with every entry of a bucket, in order. The arguments are valid until fn
// returns.
func (b *boltFile) walk(bucket boltBucket, fn func(flags uint32, key, value []byte) error) error {
	w := &walker{boltFile: b, fn: fn}
	if bucket.inline != nil {
		return w.leaf(bucket.inline, 0)
	}
	w.seen = make(map[uint64]uint64)
	return w.page(bucket.root, 0)
}

func (w *walker) page(id uint64, depth int) error {
	if depth > maxDepth {
		return damaged("page %d is nested too deeply", id)
	}
	page, err := w.read(id)
	if err != nil {
		return err
	}
	switch flags := w.order.Uint16(page[8:]); flags {
	case flagLeaf:
		return w.leaf(page, id)
	case flagBranch:
		return w.branch(bytes.Clone(page), id, depth)
	default:
		return damaged("page %d has the flags %x", id, flags)
	}
}

// read reads a page and its overflow pages.
func (w *walker) read(id uint64) ([]byte, error) {
	size := int(w.pageSize)
	if len(w.buf) < size {
		w.buf = make([]byte, size)
	}
	if id < metaPages || id >= w.meta.pages {
		return nil, damaged("page %d is missing", id)
	}
	offset := int64(id) * w.pageSize
	if _, err := w.f.ReadAt(w.buf[:size], offset); err != nil {
		return nil, err
	}
	overflow := uint64(w.order.Uint32(w.buf[12:]))
	if stored := w.order.Uint64(w.buf); stored != id || id+overflow >= w.meta.pages || (overflow+1)*uint64(size) > maxPage {
		return nil, damaged("page %d has the header of page %d with %d more", id, stored, overflow)
	}
	for i := id; i <= id+overflow; i++ {
		if w.seen[i/64]&(1<<(i%64)) != 0 {
			return nil, damaged("page %d is used twice", i)
		}
		w.seen[i/64] |= 1 << (i % 64)
	}
	if w.onRead != nil {
		if err := w.onRead(int(overflow+1) * size); err != nil {
			return nil, err
		}
	}
	if overflow == 0 {
		return w.buf[:size], nil
	}
	whole := int(overflow+1) * size
	for at := size; at < whole; {
		end := min(whole, max(2*at, growBytes))
		if len(w.buf) < end {
			w.buf = append(make([]byte, 0, end), w.buf[:at]...)[:end]
		}
		if _, err := w.f.ReadAt(w.buf[at:end], offset+int64(at)); err != nil {
			return nil, err
		}
		at = end
	}
	return w.buf[:whole], nil
}

// leaf calls fn for the entries on a leaf.
func (w *walker) leaf(page []byte, id uint64) error {
	if len(page) < headerSize {
		return damaged("a bucket has %d bytes", len(page))
	}
	count := int(w.order.Uint16(page[10:]))
	for i := range count {
		at := headerSize + i*elemSize
		if at+elemSize > len(page) {
			return damaged("page %d has %d entries", id, count)
		}
		e := page[at:]
		position, key, value := uint64(w.order.Uint32(e[4:])), uint64(w.order.Uint32(e[8:])), uint64(w.order.Uint32(e[12:]))
		if position+key+value > uint64(len(e)) {
			return damaged("entry %d of page %d is outside the page", i, id)
		}
		name := e[position : position+key]
		if w.any && bytes.Compare(w.last, name) >= 0 {
			return damaged("entry %d of page %d is not in order", i, id)
		}
		w.last, w.any = append(w.last[:0], name...), true
		if err := w.fn(w.order.Uint32(e), name, e[position+key:position+key+value]); err != nil {
			return err
		}
	}
	return nil
}

// branch walks through the pages below a branch.
func (w *walker) branch(page []byte, id uint64, depth int) error {
	count := int(w.order.Uint16(page[10:]))
	for i := range count {
		at := headerSize + i*elemSize
		if at+elemSize > len(page) {
			return damaged("page %d has %d entries", id, count)
		}
		if err := w.page(w.order.Uint64(page[at+8:]), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// all returns the entries of a small bucket, by name.
func (b *boltFile) all(bucket string) (map[string][]byte, error) {
	found, ok := b.buckets[bucket]
	if !ok {
		return nil, nil
	}
	entries := make(map[string][]byte)
	err := b.walk(found, func(_ uint32, name, value []byte) error {
		entries[string(name)] = bytes.Clone(value)
		return nil
	})
	return entries, err
}
