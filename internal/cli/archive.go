package cli

import (
	"archive/zip"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
)

var gzipMagic, zipMagic = []byte("\x1f\x8b"), []byte("PK\x03\x04")

func hasMagic(file io.ReaderAt, magic []byte) bool {
	head := make([]byte, len(magic))
	_, err := file.ReadAt(head, 0)
	return err == nil && bytes.Equal(head, magic)
}

// IsCompressed reports whether path is a zip or gzip file.
func IsCompressed(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a pipe would wait
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // opened only for reading
	return hasMagic(file, gzipMagic) || hasMagic(file, zipMagic)
}

// openCompressed opens the snapshot in a zip or gzip file.
func (a *AccessFlags) openCompressed(ctx context.Context, cmd Caller, path string) (*etcdfile.Reader, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	src, err := a.unpackAndVerify(ctx, cmd, path, file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return src, nil
}

// unpackAndVerify is verifyFile for a file that may be compressed.
func (a *AccessFlags) unpackAndVerify(ctx context.Context, cmd Caller, name string, file *os.File) (*etcdfile.Reader, error) {
	if !a.Unpack || !hasMagic(file, gzipMagic) && !hasMagic(file, zipMagic) {
		return verifyFile(ctx, cmd, name, file)
	}
	defer func() { _ = file.Close() }() // only read from here on
	plain, err := unpack(ctx, file, a.TempDir)
	if err != nil {
		return nil, fmt.Errorf("cannot unpack it: %w", err)
	}
	return verifyFile(ctx, cmd, name, plain)
}

// unpack copies the snapshot in a compressed file to a temporary file.
func unpack(ctx context.Context, file *os.File, aside snapshot.Aside) (*os.File, error) {
	content, size, err := openContent(file)
	if err != nil {
		return nil, err
	}
	// Other archives may be huge, so look for bbolt's magic number before copying.
	buffered := bufio.NewReader(content)
	if head, _ := buffered.Peek(20); !bytes.HasSuffix(head, []byte("\xed\xda\x0c\xed")) && !bytes.HasSuffix(head, []byte("\xed\x0c\xda\xed")) {
		if head, _ = buffered.Peek(262); bytes.HasSuffix(head, []byte("ustar")) {
			return nil, errors.New("its content is a tar archive: extract the snapshot first")
		}
		return nil, errors.New("its content is not a snapshot")
	}
	plain, err := aside.File(size)
	if err != nil {
		return nil, err
	}
	w := paced.NewWriter(plain)
	for err == nil {
		if err = ctx.Err(); err == nil {
			_, err = io.CopyN(w, buffered, 16<<20)
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, errors.Join(err, plain.Close())
	}
	return plain, nil
}

// openContent returns the content of a gzip file, or of the only file in a zip archive, and a
// lower bound of its size.
func openContent(file *os.File) (io.Reader, int64, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, 0, err
	}
	if hasMagic(file, gzipMagic) {
		content, err := gzip.NewReader(io.NewSectionReader(file, 0, info.Size()))
		return content, info.Size(), err
	}
	archive, err := zip.NewReader(file, info.Size())
	if err != nil {
		return nil, 0, err
	}
	files := slices.DeleteFunc(archive.File, func(f *zip.File) bool { return f.FileInfo().IsDir() })
	if len(files) != 1 {
		return nil, 0, fmt.Errorf("it has %d files, not a single snapshot", len(files))
	}
	content, err := files[0].Open()
	return content, files[0].FileInfo().Size(), err
}
