package sqlitefile

import (
	"encoding/binary"
	"io"
	"sync/atomic"
)

// The layout of the freelist and the pointer maps; see the package comment.
const (
	firstMap    = 2
	pointerSize = 5
	mappedPages = PageSize / pointerSize
	freePointer = 2 // marks a free page in a pointer map
	trunkPages  = PageSize/4 - 2
)

// PageSet records pages, and detects those that are used twice. It is safe for concurrent
// use. A nil PageSet records nothing.
type PageSet struct {
	pages int64
	bits  []atomic.Uint64
}

// NewPageSet returns an empty set for a file of so many pages.
func NewPageSet(pages int64) *PageSet {
	return &PageSet{pages: pages, bits: make([]atomic.Uint64, pages/64+1)}
}

// mark records a page.
func (m *PageSet) mark(page int64) error {
	switch {
	case m == nil:
		return nil
	case page < 1 || page > m.pages:
		return damaged(page, "is beyond the end of the file")
	}
	if bit := uint64(1) << (page % 64); m.bits[page/64].Or(bit)&bit != 0 {
		return damaged(page, "is used twice")
	}
	return nil
}

func (m *PageSet) has(page int64) bool { return m.bits[page/64].Load()>>(page%64)&1 != 0 }

// VerifyFreelist checks that no used page is free, and that the list and the pointer maps
// agree on the free pages. It adds the free pages to used.
func VerifyFreelist(file io.ReaderAt, used *PageSet) error {
	var header [100]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return atPage(1, err)
	}
	vacuumed := binary.BigEndian.Uint32(header[52:]) != 0
	for page := int64(firstMap); vacuumed && page <= used.pages; page += mappedPages + 1 {
		if err := used.mark(page); err != nil {
			return err
		}
	}
	listed := NewPageSet(used.pages)
	n, err := markFree(file, int64(binary.BigEndian.Uint32(header[32:])), used, listed)
	if err != nil {
		return err
	}
	if n != int64(binary.BigEndian.Uint32(header[36:])) {
		return damaged(1, "has a wrong number of free pages")
	}
	for page := int64(firstMap); vacuumed && page <= used.pages; page += mappedPages + 1 {
		if err := verifyMap(file, page, listed); err != nil {
			return err
		}
	}
	return nil
}

// markFree marks the pages of the list that begins on page trunk, in each of marks. It
// returns how many there are.
func markFree(file io.ReaderAt, trunk int64, marks ...*PageSet) (total int64, err error) {
	mark := func(page int64) error {
		total++
		for _, m := range marks {
			if err := m.mark(page); err != nil {
				return err
			}
		}
		return nil
	}
	for trunk != 0 {
		if err := mark(trunk); err != nil {
			return 0, err
		}
		content, err := readPage(file, trunk)
		if err != nil {
			return 0, err
		}
		n := int(binary.BigEndian.Uint32(content[4:]))
		if n > trunkPages {
			return 0, damaged(trunk, "has more entries of the list of free pages than fit")
		}
		for i := range n {
			if err := mark(int64(binary.BigEndian.Uint32(content[8+4*i:]))); err != nil {
				return 0, err
			}
		}
		trunk = int64(binary.BigEndian.Uint32(content))
	}
	return total, nil
}

// verifyMap makes sure that the pointer map on a page marks exactly the listed pages as
// free.
func verifyMap(file io.ReaderAt, page int64, listed *PageSet) error {
	content, err := readPage(file, page)
	if err != nil {
		return err
	}
	for i := range min(mappedPages, listed.pages-page) {
		mapped := page + 1 + i
		if (content[pointerSize*i] == freePointer) != listed.has(mapped) {
			return damaged(mapped, "is free in only one of its pointer map and the list of free pages")
		}
	}
	return nil
}
