package remote

import (
	"bufio"
	"fmt"
	"os"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// pair is a version of a key in a spool.
type pair struct {
	mod, create, version, lease int64

	at           int64 // where the key is in the file; the value follows it
	keyN, valueN int32
}

// spool keeps keys and values in a file, so that the use of memory depends on their
// number, not on their size.
type spool struct {
	file *os.File
	w    *bufio.Writer
	size int64
}

// newSpool returns a spool for about this many bytes.
func newSpool(aside snapshot.Aside, bytes int64) (*spool, error) {
	file, err := aside.File(bytes)
	if err != nil {
		return nil, err
	}
	return &spool{file: file, w: bufio.NewWriterSize(paced.NewWriter(file), 1<<20)}, nil
}

func (s *spool) add(key, value []byte, p pair) (pair, error) {
	p.at, p.keyN, p.valueN = s.size, int32(len(key)), int32(len(value))
	s.size += int64(len(key) + len(value))
	_, err := s.w.Write(key)
	if err == nil {
		_, err = s.w.Write(value)
	}
	return p, err
}

// seal ends the writing. Afterwards read may be called.
func (s *spool) seal() error { return s.w.Flush() }

// read returns a key and its value in new memory. Several goroutines may call it.
func (s *spool) read(p pair) (key, value []byte, err error) {
	both := make([]byte, p.keyN+p.valueN)
	if _, err := s.file.ReadAt(both, p.at); err != nil {
		return nil, nil, fmt.Errorf("read the temporary file: %w", err)
	}
	return both[:p.keyN:p.keyN], both[p.keyN:], nil
}

func (s *spool) close() error { return s.file.Close() }

// sumBytes is for the display of progress.
func sumBytes(pairs []pair) (n int64) {
	for _, p := range pairs {
		n += int64(p.keyN) + int64(p.valueN)
	}
	return n
}
