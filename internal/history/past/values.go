package past

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// memoryBudget is the number of bytes of values to keep in memory.
const memoryBudget = 64 << 20

// valueStore holds values in memory, and spills them to a temporary file beyond its budget.
type valueStore struct {
	tempDir  snapshot.Aside
	budget   int64 // bytes of memory that remain
	expected int64 // estimated total size of the values
	file     *os.File
	writer   *paced.Writer // of file
	size     int64         // of the file
}

// valueRef refers to a value in a valueStore: in the file if size is set, otherwise in
// memory.
type valueRef struct {
	value        []byte
	offset, size int64
}

func (s *valueStore) put(value []byte) (valueRef, error) {
	n := int64(len(value))
	if n <= s.budget {
		s.budget -= n
		return valueRef{value: bytes.Clone(value)}, nil
	}
	if s.file == nil {
		var err error
		if s.file, err = s.tempDir.File(max(s.expected, n)); err != nil {
			return valueRef{}, err
		}
		s.writer = paced.NewWriter(s.file)
	}
	if _, err := s.writer.WriteAt(value, s.size); err != nil {
		return valueRef{}, fmt.Errorf("put aside: %w", err)
	}
	k := valueRef{offset: s.size, size: n}
	s.size += n
	return k, nil
}

func (s *valueStore) get(k valueRef) ([]byte, error) {
	if k.size == 0 {
		return k.value, nil
	}
	value := make([]byte, k.size)
	if _, err := s.file.ReadAt(value, k.offset); err != nil {
		return nil, fmt.Errorf("read what was put aside: %w", err)
	}
	return value, nil
}

// drop returns a value's memory to the budget. File space is not reclaimed until close.
func (s *valueStore) drop(k valueRef) { s.budget += int64(len(k.value)) }

// rewind discards everything that was put since the state was.
func (s *valueStore) rewind(was valueStore) { s.budget, s.size = was.budget, was.size }

func (s *valueStore) close(err error) error {
	if s.file == nil {
		return err
	}
	return errors.Join(err, s.file.Close())
}
