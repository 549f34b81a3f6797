package sqlitefile

import (
	"encoding/binary"
	"io"
)

// CheckEnd verifies that every byte is accounted for in the pages from root to the table's
// last leaf. A cell count that is too low hides rows, and at the end they leave no gap.
func CheckEnd(file io.ReaderAt, root int64) error {
	page, clean := root, make([]byte, PageSize)
	for range maxDepth {
		content, err := readPage(file, page)
		if err != nil {
			return err
		}
		if _, err := copyUsed(page, clean, content); err != nil || content[0] == leafKind {
			return err
		}
		page = int64(binary.BigEndian.Uint32(content[8:]))
	}
	return damaged(page, "is part of a tree that is too deep")
}
