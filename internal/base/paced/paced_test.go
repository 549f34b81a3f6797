package paced

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func newFile(t *testing.T) *os.File {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	testaid.Must(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return file
}

// TestBounds: however the data arrives, the disk gets it in steps, and the file has all of it.
func TestBounds(t *testing.T) {
	data := make([]byte, 2*syncBytes+stepBytes+7)
	_, _ = rand.Read(data) // never fails
	for name, write := range map[string]func(w *Writer, part []byte, at int64) (int, error){
		"Write":   func(w *Writer, part []byte, _ int64) (int, error) { return w.Write(part) },
		"WriteAt": (*Writer).WriteAt,
		"Wrote": func(w *Writer, part []byte, _ int64) (int, error) {
			_, err := w.file.Write(part)
			return len(part), errors.Join(err, w.Wrote(len(part)))
		},
	} {
		for _, size := range []int{4096, 100_003, len(data)} {
			if name == "Wrote" && size != 4096 { // it cannot split what is already written
				continue
			}
			w := NewWriter(newFile(t))
			var steps, syncs int64
			w.flush = func(file *os.File, sync bool) error {
				info, err := file.Stat()
				testaid.Must(t, err)
				steps++
				if info.Size() != steps*stepBytes || sync != (info.Size()%syncBytes == 0) {
					t.Fatalf("%s of %d: step %d at %d bytes, sync %v", name, size, steps, info.Size(), sync)
				}
				if sync {
					syncs++
				}
				return flush(file, sync)
			}
			for at := 0; at < len(data); at += size {
				part := data[at:min(at+size, len(data))]
				if n, err := write(w, part, int64(at)); n != len(part) || err != nil {
					t.Fatalf("%s of %d: %d, %v", name, size, n, err)
				}
			}
			got, err := os.ReadFile(w.file.Name())
			testaid.Must(t, err)
			if !bytes.Equal(got, data) || steps != int64(len(data)/stepBytes) || syncs != 2 {
				t.Errorf("%s of %d: %d bytes in %d steps with %d syncs", name, size, len(got), steps, syncs)
			}
		}
	}
}

// TestErrors: a failed step fails all later writes, since the final sync would not report it again.
// A file system without such calls is no failure.
func TestErrors(t *testing.T) {
	for cause, want := range map[error]error{
		syscall.EIO: syscall.EIO, syscall.ENOSPC: syscall.ENOSPC,
		syscall.ENOSYS: nil, syscall.EINVAL: nil, syscall.EPERM: nil, syscall.ENOTTY: nil, syscall.EACCES: nil, errors.ErrUnsupported: nil,
	} {
		w := NewWriter(newFile(t))
		w.flush = func(*os.File, bool) error { return cause }
		_, first := w.Write(make([]byte, stepBytes))
		w.flush = flush
		_, second := w.Write(make([]byte, stepBytes))
		if third := w.Wrote(stepBytes); !errors.Is(first, want) || !errors.Is(second, want) || !errors.Is(third, want) {
			t.Errorf("after %v: %v, %v, %v", cause, first, second, third)
		}
	}
}
