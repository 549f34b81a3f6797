package sqlite

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// The pages of a table can be written without SQLite, if nobody else has the file open
// and rows come in the order of their keys. This takes a fraction of the time of INSERTs.
// tree.go explains the content of a tree's pages. Pages get their numbers in the order in
// which they are filled. So the file is written from beginning to end, and a page comes
// after the pages that it refers to:
//
//	… overflow overflow leaf leaf overflow leaf inner leaf …
//
// There are two other kinds of pages between them. A pointer map says for each page up to
// the next map which page refers to it. SQLite needs this to move pages when it makes the
// file smaller:
//
//	map      kind(1) page(4) of each page …
//
// The lock page has no content: processes lock its bytes.
const (
	firstMap     = 2
	pointerSize  = 5
	mappedPages  = pageSize / pointerSize
	lockPage     = 1<<30/pageSize + 1
	chainPointer = 3 // the referring page is the leaf with the row that continues here
	nextPointer  = 4 // the referring page is the previous overflow page
	childPointer = 5 // the referring page is the inner page above

	// maxChildren always fit on an inner page, however large their keys are.
	maxChildren = (pageSize-innerHeader)/(2+4+9) + 1

	// maxRow is the largest size of a row's columns. SQLite's limit is 1,000,000,000
	// bytes including their header.
	maxRow = 1_000_000_000 - 32

	writeBytes    = 1 << 20         // how much is written at once
	importedBytes = 64 * writeBytes // how much may wait for its fsync
)

// treeWriter writes the rows of table log into a database where it is empty.
type treeWriter struct {
	file     *pacedFile
	out      *bufio.Writer // appends to file
	root     int64         // the root page, which exists already
	fanout   int           // the most children of an inner page
	pages    int64         // how many pages are written, from the first one on
	pointers []byte        // the entry of each page in its pointer map; zeros for pages without one

	leaf   pageWriter
	newest int64    // the key of the last row in leaf
	chains []int64  // the first overflow pages of the rows in leaf
	inner  [][]leaf // the children of the inner pages that are not full, from the lowest level up

	row, cell []byte         // used by add
	content   [pageSize]byte // of an overflow page
}

// nothing is the content of pages that are written later or never.
var nothing [pageSize]byte

// openTreeWriter opens the database at path, which createPart has made.
func openTreeWriter(path string) (*treeWriter, error) {
	c, err := openConn(path)
	if err != nil {
		return nil, err
	}
	root, err := c.int("SELECT rootpage FROM sqlite_schema WHERE name = 'log'")
	if err = errors.Join(err, c.close()); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	paced := &pacedFile{File: file, every: importedBytes}
	w := &treeWriter{file: paced, root: root, fanout: maxChildren, out: bufio.NewWriterSize(paced, writeBytes)}
	if err := w.begin(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return w, nil
}

// begin reads the size and the pointer map of the existing file.
func (w *treeWriter) begin() error {
	size, err := w.file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	w.pages = size / pageSize
	w.pointers = make([]byte, w.pages*pointerSize)
	_, err = w.file.ReadAt(w.pointers[firstMap*pointerSize:], (firstMap-1)*pageSize)
	w.leaf.clear(leafKind)
	return err
}

// add adds a row after the existing ones. It keeps nothing of r.
func (w *treeWriter) add(r *eventlog.Row, revision int64) error {
	if size := len(r.Batch) + len(r.Header) + len(r.Key) + len(r.Value); size > maxRow {
		return fmt.Errorf("record %d has %d bytes, but SQLite supports %d", r.Seq, size, maxRow)
	}
	w.row = appendRow(w.row[:0], r, revision)
	size := len(w.row)
	local := localSize(size)
	w.cell = appendVarint(appendVarint(w.cell[:0], int64(size)), r.Seq)
	w.cell = append(w.cell, w.row[:local]...)
	chain := w.next()
	if local < size {
		w.cell = binary.BigEndian.AppendUint32(w.cell, uint32(chain))
		if err := w.overflow(w.row[local:]); err != nil {
			return err
		}
	}
	if !w.leaf.fits(w.cell) {
		if err := w.endLeaf(); err != nil {
			return err
		}
	}
	if local < size {
		w.chains = append(w.chains, chain)
	}
	w.leaf.add(w.cell)
	w.newest = r.Seq
	return nil
}

// overflow writes the part of a row that does not fit on its leaf.
func (w *treeWriter) overflow(rest []byte) error {
	content := w.content[:]
	for before := int64(0); len(rest) > 0; {
		page := w.next()
		n := copy(content[4:], rest)
		rest = rest[n:]
		next := after(page)
		if len(rest) == 0 {
			next = 0
			clear(content[4+n:])
		}
		binary.BigEndian.PutUint32(content, uint32(next))
		if err := w.write(content); err != nil {
			return err
		}
		if before > 0 {
			w.point(nextPointer, before, page)
		}
		before = page
	}
	return nil
}

// endLeaf writes the leaf and begins a new one.
func (w *treeWriter) endLeaf() error {
	page := w.next()
	if err := w.write(w.leaf.content[:]); err != nil {
		return err
	}
	w.point(chainPointer, page, w.chains...)
	w.chains = w.chains[:0]
	w.leaf.clear(leafKind)
	return w.addChild(0, leaf{page, w.newest})
}

// addChild adds a page to the inner page above it, on this level of inner pages.
func (w *treeWriter) addChild(level int, child leaf) error {
	for ; ; level++ {
		if level == len(w.inner) {
			w.inner = append(w.inner, nil)
		}
		children := append(w.inner[level], child)
		w.inner[level] = children
		if len(children) <= w.fanout {
			return nil
		}
		// Two children are left for the next page: SQLite refuses a page with only one.
		full := children[:len(children)-2]
		page, err := w.writeInner(full)
		if err != nil {
			return err
		}
		child = leaf{page, full[len(full)-1].max}
		w.inner[level] = append(children[:0], children[len(full):]...)
	}
}

// writeInner writes the inner page above children, and returns its number.
func (w *treeWriter) writeInner(children []leaf) (int64, error) {
	page := w.next()
	content := w.innerPage(page, children)
	return page, w.write(content[:])
}

// innerPage returns the content of the inner page above children, whose number will be
// page.
func (w *treeWriter) innerPage(page int64, children []leaf) *[pageSize]byte {
	var p pageWriter
	var cell [4 + 9]byte
	p.clear(innerKind)
	last := children[len(children)-1]
	for _, child := range children {
		w.point(childPointer, page, child.page)
		if child != last {
			p.add(appendVarint(binary.BigEndian.AppendUint32(cell[:0], uint32(child.page)), child.max))
		}
	}
	binary.BigEndian.PutUint32(p.content[8:], uint32(last.page))
	return &p.content
}

// finish writes the remaining pages. The file is then complete but not durable. Nothing
// may be added afterwards.
func (w *treeWriter) finish() error {
	root, err := w.top()
	if err != nil {
		return err
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	if _, err := w.file.WriteAt(root[:], (w.root-1)*pageSize); err != nil {
		return err
	}
	for page := int64(firstMap); page <= w.pages; page += mappedPages + 1 {
		entries := w.pointers[page*pointerSize:]
		if _, err := w.file.WriteAt(entries[:min(len(entries), mappedPages*pointerSize)], (page-1)*pageSize); err != nil {
			return err
		}
	}
	// The size in pages is at offset 28 of SQLite's file format.
	_, err = w.file.WriteAt(binary.BigEndian.AppendUint32(nil, uint32(w.pages)), 28)
	return err
}

// top writes the pages that are not full, and returns the content of the root page.
func (w *treeWriter) top() (*[pageSize]byte, error) {
	if len(w.inner) == 0 {
		w.point(chainPointer, w.root, w.chains...)
		return &w.leaf.content, nil
	}
	if err := w.endLeaf(); err != nil {
		return nil, err
	}
	for level := 0; ; level++ {
		children := w.inner[level]
		if level == len(w.inner)-1 {
			return w.innerPage(w.root, children), nil
		}
		page, err := w.writeInner(children)
		if err == nil {
			err = w.addChild(level+1, leaf{page, children[len(children)-1].max})
		}
		if err != nil {
			return nil, err
		}
	}
}

func (w *treeWriter) close() error { return w.file.Close() }

// next returns the number of the page that will be written next.
func (w *treeWriter) next() int64 { return after(w.pages) }

// after returns the number of the tree's next page after page.
func after(page int64) int64 {
	for page++; page == lockPage || page%(mappedPages+1) == firstMap; page++ {
	}
	return page
}

// write writes the next page of the tree. It first leaves space for pages in between that
// do not belong to the tree.
func (w *treeWriter) write(content []byte) error {
	for next := w.next(); w.pages < next; w.pages++ {
		p := nothing[:]
		if w.pages+1 == next {
			p = content
		}
		if _, err := w.out.Write(p); err != nil {
			return err
		}
		w.pointers = append(w.pointers, nothing[:pointerSize]...)
	}
	return nil
}

// point notes that page from refers to pages.
func (w *treeWriter) point(kind byte, from int64, pages ...int64) {
	for _, page := range pages {
		p := w.pointers[(page-1)*pointerSize:]
		p[0] = kind
		binary.BigEndian.PutUint32(p[1:], uint32(from))
	}
}

// pageWriter makes one page of a tree.
type pageWriter struct {
	content [pageSize]byte
	offsets int // where the next cell's offset goes
	start   int // where the last cell begins
}

// clear begins a new page.
func (p *pageWriter) clear(kind byte) {
	*p = pageWriter{offsets: leafHeader, start: pageSize}
	if kind == innerKind {
		p.offsets = innerHeader
	}
	p.content[0] = kind
	binary.BigEndian.PutUint16(p.content[5:], pageSize)
}

func (p *pageWriter) fits(cell []byte) bool { return p.offsets+2+len(cell) <= p.start }

// add adds a cell, which must fit.
func (p *pageWriter) add(cell []byte) {
	p.start -= len(cell)
	copy(p.content[p.start:], cell)
	binary.BigEndian.PutUint16(p.content[p.offsets:], uint16(p.start))
	p.offsets += 2
	binary.BigEndian.PutUint16(p.content[3:], binary.BigEndian.Uint16(p.content[3:])+1)
	binary.BigEndian.PutUint16(p.content[5:], uint16(p.start))
}

// appendRow appends the payload of a row of table log to dst.
func appendRow(dst []byte, r *eventlog.Row, revision int64) []byte {
	start := len(dst)
	dst = append(dst, 0, 0) // the size of the header, and NULL for seq, which is the key of the row
	kind, width := integerKind(revision)
	dst = append(dst, kind)
	for _, column := range [...][]byte{r.Batch, r.Header, r.Key, r.Value} {
		if column == nil {
			dst = append(dst, 0)
		} else {
			dst = appendVarint(dst, 12+2*int64(len(column)))
		}
	}
	dst[start] = byte(len(dst) - start)
	for width--; width >= 0; width-- {
		dst = append(dst, byte(revision>>(8*width)))
	}
	dst = append(dst, r.Batch...)
	dst = append(dst, r.Header...)
	dst = append(dst, r.Key...)
	return append(dst, r.Value...)
}

// integerKind returns the type of a column with value v, and the number of its bytes.
func integerKind(v int64) (kind byte, width int) {
	if v == 0 || v == 1 {
		return 8 + byte(v), 0
	}
	widths := [...]int{1, 2, 3, 4, 6, 8}
	for i, width := range widths {
		if unused := 64 - 8*width; v<<unused>>unused == v {
			return byte(i + 1), width
		}
	}
	return 0, 0 // not reached: every v fits into the last width
}

// appendVarint appends v in the format that varint reads.
func appendVarint(dst []byte, v int64) []byte {
	u := uint64(v)
	if u>>56 != 0 {
		for shift := 57; shift >= 8; shift -= 7 {
			dst = append(dst, byte(u>>shift)|0x80)
		}
		return append(dst, byte(u))
	}
	for shift := (bits.Len64(u|1) - 1) / 7 * 7; shift > 0; shift -= 7 {
		dst = append(dst, byte(u>>shift)|0x80)
	}
	return append(dst, byte(u)&0x7f)
}
