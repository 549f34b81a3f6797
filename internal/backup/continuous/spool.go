package continuous

import (
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// spool keeps segments in a temporary file without a name.
type spool struct {
	file    *os.File
	writer  *paced.Writer // of file
	ends    []int64
	size    int64
	checked int64 // the size up to which the disk is known to have space
}

// spoolStep is how much a spool grows between two checks of the free space.
const spoolStep = 4 << 20

func newSpool(aside snapshot.Aside, estimate int64) (*spool, error) {
	file, err := aside.File(estimate)
	return &spool{file: file, writer: paced.NewWriter(file)}, err
}

// add fails before the disk is full, since the data may be on the same one.
func (s *spool) add(data []byte) error {
	if s.size += int64(len(data)); s.size > s.checked {
		dir := filepath.Dir(s.file.Name())
		if err := durable.CheckRoom(dir, int64(len(data))+spoolStep, space.Spare(dir)/2); err != nil {
			return err
		}
		s.checked = s.size + spoolStep
	}
	s.ends = append(s.ends, s.size)
	_, err := s.writer.Write(data)
	return err
}

func (s *spool) get(i int) ([]byte, error) {
	var start int64
	if i > 0 {
		start = s.ends[i-1]
	}
	data := make([]byte, s.ends[i]-start)
	_, err := s.file.ReadAt(data, start)
	return data, err
}
