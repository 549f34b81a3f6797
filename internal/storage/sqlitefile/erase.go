package sqlitefile

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Eraser zeroes the unused bytes in the pages of a table. File and Write must go through
// one SQLite transaction.
type Eraser struct {
	File  io.ReaderAt // is read one whole page at a time
	Write func(page int64, content []byte) error

	content, clean [PageSize]byte
}

type readerFunc func([]byte, int64) (int, error)

func (f readerFunc) ReadAt(b []byte, offset int64) (int, error) { return f(b, offset) }

// EraseInner erases the inner pages of the table at root, and returns its leaves.
func (e *Eraser) EraseInner(root int64) (leaves []int64, err error) {
	t, err := OpenTree(readerFunc(func(content []byte, offset int64) (int, error) {
		err := e.Erase(offset/PageSize + 1)
		return copy(content, e.content[:]), err
	}), root, nil)
	if err != nil {
		return nil, err
	}
	for _, l := range t.leaves {
		leaves = append(leaves, l.page)
	}
	return leaves, nil
}

// Erase erases an inner page, or a leaf and the overflow pages of its rows.
func (e *Eraser) Erase(page int64) error {
	if err := fillPage(e.File, page, e.content[:]); err != nil {
		return err
	}
	long, err := copyUsed(page, e.clean[:], e.content[:])
	if err == nil && e.clean != e.content {
		err = e.Write(page, e.clean[:])
	}
	for _, c := range long {
		if err == nil {
			err = e.eraseTail(page, c)
		}
	}
	return err
}

// eraseTail zeroes what follows a row on its last overflow page.
func (e *Eraser) eraseTail(page int64, c tableCell) error {
	r := leafReader{file: e.File}
	err := r.decode(page, c.key, c.local, c.payload)
	if err == nil {
		_, err = r.row.Record()
	}
	if errors.Is(err, eventlog.ErrCorrupt) {
		return nil // the chain may lead into another row; reading the value reports the damage
	}
	if err != nil {
		return err
	}
	tail := r.chained[4+c.tail():]
	if allZeros(tail) {
		return nil
	}
	clear(tail)
	return e.Write(r.chainedPage, r.chained)
}

// tableCell is a cell of an inner page or a leaf.
type tableCell struct {
	size    int // on its page
	key     int64
	payload int    // size of the row; 0 on an inner page
	local   []byte // the rest of the page, from the payload on
}

// tail returns how many bytes of the row are on its last overflow page; 0 if there is none,
// or it is full.
func (c tableCell) tail() int { return (c.payload - localSize(c.payload)) % overflowSize }

// cellAt parses the cell at an offset of a page.
func cellAt(content []byte, at int) (c tableCell, ok bool) {
	if content[0] == innerKind {
		_, n := varint(content[min(at+4, PageSize):])
		return tableCell{size: 4 + n}, n > 0
	}
	c.key, c.payload, c.local = leafCell(content, at)
	c.size = PageSize - at - len(c.local) + localSize(c.payload)
	if c.payload > localMax {
		c.size += 4
	}
	return c, c.local != nil && at+c.size <= PageSize
}

// copyUsed sets clean to content with zeros in all unused bytes, and returns the cells whose
// last overflow page is not full. Every byte must be accounted for: in a damaged page,
// bytes that look unused may be a row that can still be rescued.
func copyUsed(page int64, clean, content []byte) (long []tableCell, err error) {
	header := leafHeader
	if content[0] == innerKind {
		header = innerHeader
	} else if content[0] != leafKind {
		return nil, damaged(page, "is not part of the table")
	}
	offsets, err := cellOffsets(page, content, header)
	if err != nil {
		return nil, err
	}
	number := func(at int) int { return int(binary.BigEndian.Uint16(content[at:])) }
	clear(clean)
	end := copy(clean, content[:header+len(offsets)])
	start := number(5)
	total := start + int(content[7]) // fragments
	for i := header; i < end; i += 2 {
		at := number(i)
		c, ok := cellAt(content, at)
		if !ok || at < start {
			return nil, damaged(page, "has a cell outside its content area")
		}
		total += copy(clean[at:], content[at:at+c.size])
		if c.tail() > 0 {
			long = append(long, c)
		}
	}
	// A free block begins with next(2) size(2). The blocks are in ascending order.
	for at, least := number(1), start; at != 0; at, least = number(at), at+4 {
		if at < least || at+4 > PageSize {
			return nil, damaged(page, "has a free block outside its content area")
		}
		copy(clean[at:], content[at:at+4])
		total += number(at + 2)
	}
	if total != PageSize || start < end {
		return nil, damaged(page, "has cells and free space that do not add up")
	}
	return long, nil
}
