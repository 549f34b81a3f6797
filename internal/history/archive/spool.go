package archive

import (
	"bytes"
	"context"
	"io"
	"os"

	"github.com/keelson-io/keelson/internal/base/paced"
)

// spool holds the packs that a merge reads or makes, which would double a small server's memory.
// It is an unlinked file. Queries, and servers on a shared database, may have no disk to write to:
// the zero value uses memory.
type spool struct {
	dir    *directory
	file   *os.File      // nil before the first pack
	writer *paced.Writer // of file
	size   int64
}

// spooled is a pack in a spool.
type spooled struct {
	head   []byte
	values *io.SectionReader
}

func inMemory(head, values []byte) *spooled {
	return &spooled{head, io.NewSectionReader(bytes.NewReader(values), 0, int64(len(values)))}
}

// add adds the pack that build makes.
func (s *spool) add(build func(values io.Writer) (head []byte, err error)) (_ *spooled, err error) {
	if s.dir == nil && s.file == nil {
		var values bytes.Buffer
		head, err := build(&values)
		return inMemory(head, values.Bytes()), err
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir.path, "*"+partSuffix); err != nil {
			return nil, err
		}
		_ = os.Remove(s.file.Name()) // else the next Delete does
	}
	if s.writer == nil {
		s.writer = paced.NewWriter(s.file)
	}
	from, values := s.size, io.NewOffsetWriter(s.writer, s.size)
	head, err := build(values)
	written, _ := values.Seek(0, io.SeekCurrent) // never fails
	s.size += written
	return &spooled{head, io.NewSectionReader(s.file, from, written)}, err
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // its contents are not needed
	}
}

func (p *spooled) size() int64 { return int64(len(p.head)) + p.values.Size() }

// from reads the pack from an offset on.
func (p *spooled) from(offset int64) io.Reader {
	inHead := min(offset, int64(len(p.head)))
	return io.MultiReader(bytes.NewReader(p.head[inHead:]), io.NewSectionReader(p.values, offset-inHead, p.values.Size()))
}

func (p *spooled) slice(offset, length int64) ([]byte, error) {
	part := make([]byte, length)
	_, err := io.ReadFull(p.from(offset), part)
	return part, err
}

// store makes the pack a blob.
func (p *spooled) store(ctx context.Context, blobs Editor, name string) error {
	if d, ok := blobs.(*directory); ok {
		return d.put(name, p.from(0))
	}
	data, err := p.slice(0, p.size())
	if err != nil {
		return err
	}
	return blobs.Put(ctx, name, data)
}
