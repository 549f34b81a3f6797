package sqlitefile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// The layout of a table b-tree; see the package comment.
const (
	innerKind, leafKind     = 5, 13
	innerHeader, leafHeader = 12, 8

	localMax     = PageSize - 35
	localMin     = (PageSize-12)*32/255 - 23
	overflowSize = PageSize - 4

	maxDepth   = 20
	maxPayload = math.MaxInt32
	largeRow   = 64 << 10 // for a larger row, memory is allocated as it is read

	// windowPages are read at once if all leaves are wanted and are consecutive in the
	// file.
	windowPages = 64
)

// Tree reads table log from a file that does not change meanwhile.
type Tree struct {
	file    io.ReaderAt
	used    *PageSet  // records the pages that are read; may be nil
	leaves  []leaf    // in order
	readers sync.Pool // of *leafReader

	SkipValues bool // do not read overflow pages that hold only a value
}

// leaf is a page. Its rows have keys up to max, and above the max of the leaf before.
type leaf struct{ page, max int64 }

// OpenTree finds the leaves of the table at root. If used is not nil, it records every page
// of the table that is read.
func OpenTree(file io.ReaderAt, root int64, used *PageSet) (*Tree, error) {
	t := &Tree{file: file, used: used}
	t.readers.New = func() any { return &leafReader{file: file, window: windowPages, used: used} }
	depth, err := treeDepth(file, root)
	if err == nil {
		err = t.descend(root, math.MaxInt64, depth)
	}
	return t, err
}

func damaged(page int64, what string) error {
	return fmt.Errorf("%w: page %d of the database %s", eventlog.ErrCorrupt, page, what)
}

// treeDepth returns the number of levels between a page and its leaves.
func treeDepth(file io.ReaderAt, page int64) (int, error) {
	for depth := range maxDepth {
		content, err := readPage(file, page)
		if err != nil {
			return 0, err
		}
		if content[0] == leafKind {
			return depth, nil
		}
		in, err := innerCells(page, content)
		if err != nil {
			return 0, err
		}
		page = in[0].page
	}
	return 0, damaged(page, "is part of a tree that is too deep")
}

// descend adds the leaves that are depth levels below a page. The keys of the page are at
// most highest.
func (t *Tree) descend(page, highest int64, depth int) error {
	if err := t.used.mark(page); err != nil {
		return err
	}
	if depth == 0 {
		if n := len(t.leaves); n > 0 && t.leaves[n-1].max >= highest {
			return damaged(page, "is not in order")
		}
		t.leaves = append(t.leaves, leaf{page, highest})
		return nil
	}
	content, err := readPage(t.file, page)
	if err != nil {
		return err
	}
	children, err := innerCells(page, content)
	if err != nil {
		return err
	}
	children[len(children)-1].max = highest
	for _, child := range children {
		if child.max > highest {
			return damaged(page, "is not in order")
		}
		if err := t.descend(child.page, child.max, depth-1); err != nil {
			return err
		}
	}
	return nil
}

// innerCells returns the children of a page. The max of the last one is unknown.
func innerCells(page int64, content []byte) ([]leaf, error) {
	if content[0] != innerKind {
		return nil, damaged(page, "is not part of the table")
	}
	cells, err := cellOffsets(page, content, innerHeader)
	if err != nil {
		return nil, err
	}
	children := make([]leaf, 0, len(cells)/2+1)
	for ; len(cells) > 0; cells = cells[2:] {
		at := int(binary.BigEndian.Uint16(cells))
		key, n := varint(content[min(at+4, PageSize):])
		if n == 0 {
			return nil, damaged(page, "has a cell beyond its end")
		}
		children = append(children, leaf{int64(binary.BigEndian.Uint32(content[at:])), key})
	}
	return append(children, leaf{page: int64(binary.BigEndian.Uint32(content[8:]))}), nil
}

// cellOffsets returns the part of a page with the offsets of its cells.
func cellOffsets(page int64, content []byte, header int) ([]byte, error) {
	n := int(binary.BigEndian.Uint16(content[3:]))
	if header+2*n > PageSize {
		return nil, damaged(page, "has too many cells")
	}
	return content[header : header+2*n], nil
}

func readPage(file io.ReaderAt, page int64) ([]byte, error) {
	content := make([]byte, PageSize)
	return content, fillPage(file, page, content)
}

func fillPage(file io.ReaderAt, page int64, content []byte) error {
	if page < 2 { // page 1 never belongs to this table, and page 0 does not exist
		return damaged(page, "is not part of the table")
	}
	if _, err := file.ReadAt(content, (page-1)*PageSize); err != nil {
		return atPage(page, err)
	}
	return nil
}

// atPage returns the error of reading a page.
func atPage(page int64, err error) error {
	if errors.Is(err, io.EOF) {
		return damaged(page, "is beyond the end of the file")
	}
	return err
}

// Rows calls fn with the rows whose keys are in [from, to), in order. A row is valid only
// during the call.
func (t *Tree) Rows(from, to int64, fn func(*Row) error) error {
	r, _ := t.readers.Get().(*leafReader)
	defer t.readers.Put(r)
	r.skipValues = t.SkipValues
	first, _ := slices.BinarySearchFunc(t.leaves, from, func(l leaf, key int64) int { return cmp.Compare(l.max, key) })
	above := int64(math.MinInt64)
	if first > 0 {
		above = t.leaves[first-1].max
	}
	t.prefetch(t.leaves[first:], to)
	for _, l := range t.leaves[first:] {
		if above >= to-1 {
			break
		}
		if err := r.rows(l, above, from, to, fn); err != nil {
			return err
		}
		above = l.max
	}
	return nil
}

// prefetch requests the leaves with keys below to, if overflow pages are skipped. The kernel
// does not read ahead across such gaps, and the disk would serve one leaf at a time.
func (t *Tree) prefetch(leaves []leaf, to int64) {
	file, ok := t.file.(*os.File)
	if !ok || !t.SkipValues {
		return
	}
	for i := 1; i < len(leaves) && leaves[i-1].max < to-1; i++ {
		if leaves[i].page != leaves[i-1].page+1 {
			prefetch(file, (leaves[i].page-1)*PageSize, PageSize)
		}
	}
}

// leafReader reads leaves for one goroutine.
type leafReader struct {
	file        io.ReaderAt
	mapping     *mapping // pages are looked for here first; may be nil
	window      int64    // how many pages are read at once
	used        *PageSet
	first       int64  // number of the first page in buf
	buf         []byte // some pages
	next        int64  // the page after the last one that was read
	payload     []byte // of a row with overflow pages
	chained     []byte // the overflow page that was read last
	chainedPage int64  // its number
	header      []byte // a copy of row's header, where a page may change
	row         Row

	skipValues bool // see Tree
}

// rows calls fn with the rows of l whose keys are in [from, to). The keys of the leaf
// before are at most above.
func (r *leafReader) rows(l leaf, above, from, to int64, fn func(*Row) error) error {
	content, cells, err := r.readLeaf(l.page)
	if err != nil {
		return err
	}
	for ; len(cells) > 0; cells = cells[2:] {
		key, size, payload := leafCell(content, int(binary.BigEndian.Uint16(cells)))
		if payload == nil {
			return damaged(l.page, "has a cell beyond its end")
		}
		if key <= above || key > l.max {
			return damaged(l.page, "is not in order")
		}
		above = key
		if key < from || key >= to {
			continue
		}
		if err := r.decode(l.page, key, payload, size); err != nil {
			return err
		}
		if err := fn(&r.row); err != nil {
			return err
		}
	}
	return nil
}

// readLeaf returns a leaf and its cell offsets, which are valid until the next call.
func (r *leafReader) readLeaf(page int64) (content, cells []byte, err error) {
	if content, err = r.read(page); err != nil {
		return nil, nil, err
	}
	if content[0] != leafKind {
		return nil, nil, damaged(page, "is not part of the table")
	}
	cells, err = cellOffsets(page, content, leafHeader)
	return content, cells, err
}

// leafCell parses the cell at an offset of a leaf. payload extends to the end of the page,
// and is nil if the cell is invalid.
func leafCell(content []byte, at int) (key int64, size int, payload []byte) {
	rest := content[min(at, PageSize):]
	length, n := varint(rest)
	key, m := varint(rest[n:])
	if n == 0 || m == 0 || length < 0 || length > maxPayload {
		return 0, 0, nil
	}
	return key, int(length), rest[n+m:]
}

// decode sets r.row from a payload of size bytes, whose beginning is in cell.
func (r *leafReader) decode(page, key int64, cell []byte, size int) error {
	r.row = Row{Row: eventlog.Row{Seq: key}}
	if local := localSize(size); r.skipValues && local <= len(cell) && r.row.decode(cell[:local], size-local) {
		return nil // the overflow pages have only the rest of the value
	}
	payload, err := r.whole(page, cell, size)
	if err == nil && !r.row.decode(payload, 0) {
		err = damaged(page, fmt.Sprintf("has row %d, which cannot be decoded", key))
	}
	return err
}

// localSize returns how many bytes of a payload are on its leaf.
func localSize(size int) int {
	if size <= localMax {
		return size
	}
	if local := localMin + (size-localMin)%overflowSize; local <= localMax {
		return local
	}
	return localMin
}

// read returns the content of a page. It is valid until the next call.
func (r *leafReader) read(page int64) ([]byte, error) {
	if content := r.mapping.page(page); content != nil {
		return content, nil
	}
	pages := int64(1)
	if page == r.next {
		pages = r.window
	}
	r.next = page + 1
	if page < r.first || page >= r.first+int64(len(r.buf)/PageSize) {
		if page < 2 {
			return nil, damaged(page, "is not part of the table")
		}
		r.buf = slices.Grow(r.buf[:0], int(pages)*PageSize)[:pages*PageSize]
		n, err := r.file.ReadAt(r.buf, (page-1)*PageSize)
		if r.first, r.buf = page, r.buf[:n-n%PageSize]; n < PageSize {
			return nil, atPage(page, err)
		}
	}
	at := (page - r.first) * PageSize
	return r.buf[at : at+PageSize], nil
}

// whole returns a payload of size bytes that begins in cell.
func (r *leafReader) whole(page int64, cell []byte, size int) ([]byte, error) {
	switch local := localSize(size); {
	case local == size && local <= len(cell):
		return cell[:local], nil
	case local < size && local+4 <= len(cell):
		return r.overflow(page, cell[:local], int64(binary.BigEndian.Uint32(cell[local:])), size)
	}
	return nil, damaged(page, "has a cell beyond its end")
}

// overflow returns a payload of size bytes, which continues on page next. A damaged row
// cannot use more memory than the file has bytes: memory is allocated only for data that
// was read. A chain that leads back to one of its pages is noticed before that page was
// read three times (Brent's algorithm).
func (r *leafReader) overflow(page int64, local []byte, next int64, size int) ([]byte, error) {
	r.payload = append(slices.Grow(r.payload[:0], min(size, largeRow)), local...)
	passed, again := int64(-1), 1 // a page of the chain, and the step at which another one replaces it
	for n := 1; len(r.payload) < size; n++ {
		if next == passed {
			return nil, damaged(page, "has a long row whose pages form a loop")
		}
		if n == again {
			passed, again = next, 2*again
		}
		content, err := r.chain(next, size)
		if err == nil {
			err = r.used.mark(next)
		}
		if err != nil {
			return nil, fmt.Errorf("a long row of page %d: %w", page, err)
		}
		next = int64(binary.BigEndian.Uint32(content))
		r.payload = append(r.payload, content[4:4+min(size-len(r.payload), overflowSize)]...)
	}
	if next != 0 {
		return nil, damaged(page, "has a long row with more pages than it needs")
	}
	return r.payload, nil
}

// chain returns the content of an overflow page, valid until the next call. It does not
// use the mapping for rows above largeRow, since a few of them would fill it.
func (r *leafReader) chain(page int64, size int) ([]byte, error) {
	if size <= largeRow {
		if content := r.mapping.page(page); content != nil {
			return content, nil
		}
	}
	if r.chained == nil {
		r.chained = make([]byte, PageSize)
	}
	r.chainedPage = page
	return r.chained, fillPage(r.file, page, r.chained)
}

// Row is a row of table log.
type Row struct {
	eventlog.Row
	Revision int64
}

// decode sets s from the payload of its row, which has the columns of table log. The
// last cut bytes of the value are missing in payload, and then in s.
func (s *Row) decode(payload []byte, cut int) bool {
	size, n := varint(payload)
	if n == 0 || size < int64(n) || size > int64(len(payload)) {
		return false
	}
	types, columns := payload[n:size], payload[size:]
	for _, column := range [...]*[]byte{nil, nil, &s.Batch, &s.Header, &s.Key, &s.Value} {
		kind, n := varint(types)
		width := columnWidth(kind)
		if column == &s.Value {
			width -= int64(cut)
		}
		if n == 0 || width < 0 || width > int64(len(columns)) {
			return false
		}
		types = types[n:]
		content := columns[:width:width]
		columns = columns[width:]
		switch {
		case column != nil && kind >= 12:
			*column = content
		case column == nil && kind != 0: // seq is the key of the row, and NULL here
			s.Revision = integer(kind, content)
		case column != nil && kind != 0:
			return false
		}
	}
	return len(types) == 0 && len(columns) == 0
}

// columnWidth returns how many bytes a column of this type has. It is negative for types
// that table log does not use.
func columnWidth(kind int64) int64 {
	switch {
	case kind >= 0 && kind < 10:
		return [...]int64{0, 1, 2, 3, 4, 6, 8, -1, 0, 0}[kind] // NULL, integers, a float, the integers 0 and 1
	case kind >= 12 && kind%2 == 0:
		return (kind - 12) / 2
	}
	return -1
}

// integer returns the value of a column with an integer type.
func integer(kind int64, content []byte) int64 {
	if len(content) == 0 {
		return kind - 8
	}
	n := int64(int8(content[0]))
	for _, b := range content[1:] {
		n = n<<8 | int64(b)
	}
	return n
}

// varint reads an integer of SQLite: seven bits per byte, the highest first, and all
// eight bits of the ninth byte. n is 0 if b ends too early.
func varint(b []byte) (v int64, n int) {
	for i, c := range b[:min(len(b), 9)] {
		if i == 8 {
			return v<<8 | int64(c), 9
		}
		v = v<<7 | int64(c&0x7f)
		if c < 0x80 {
			return v, i + 1
		}
	}
	return 0, 0
}

// SalvageRecords calls fn with each record on a page whose header and key have a valid
// checksum. The page may be damaged, or no leaf at all, so sizes are not cross-checked.
func SalvageRecords(content []byte, fn func(eventlog.Record)) {
	if content[0] != leafKind {
		return
	}
	for i := range min(int(binary.BigEndian.Uint16(content[3:])), (PageSize-leafHeader)/2) {
		seq, _, rest := leafCell(content, int(binary.BigEndian.Uint16(content[leafHeader+2*i:])))
		var types [7]int64 // the size of the header, then the type of each column
		for j := range types {
			v, n := varint(rest)
			types[j], rest = v, rest[n:]
		}
		var columns [4][]byte // revision, batch, header, key
		for j, kind := range types[2:6] {
			if kind >= 12 {
				kind &^= 1 // a flipped bit turns a blob into a text of the same size
			}
			size := min(max(columnWidth(kind), 0), int64(len(rest)))
			columns[j], rest = rest[:size], rest[size:]
		}
		row := eventlog.Row{Seq: seq, Header: columns[2], Key: bytes.Clone(columns[3])}
		if r, err := row.Loaded(); err == nil {
			fn(r)
		}
	}
}
