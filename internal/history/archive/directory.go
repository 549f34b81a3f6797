package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// directoryName is that of the directory of segments in a data directory.
const directoryName = layout.History

// directory has a file for each segment.
type directory struct {
	data string // the data directory, which is there
	path string
}

// InDirectory returns the blobs of a data directory. It changes nothing.
func InDirectory(dataDir string) Blobs {
	return &directory{dataDir, filepath.Join(dataDir, directoryName)}
}

// Forget removes the history of a data directory, if there is any.
func Forget(dataDir string) error { return os.RemoveAll(filepath.Join(dataDir, directoryName)) }

// partSuffix is that of a file which durable.Write has not finished.
const partSuffix = ".tmp"

// Put implements Blobs.
func (d *directory) Put(_ context.Context, name string, data []byte) error {
	return d.put(name, bytes.NewReader(data))
}

func (d *directory) put(name string, data io.Reader) error {
	if err := os.Mkdir(d.path, 0o700); err == nil {
		err = durable.Sync(d.data)
		if err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	path := filepath.Join(d.path, name)
	err := durable.WriteFrom(path, data)
	if err != nil {
		_ = os.Remove(path + partSuffix)
	}
	return err
}

// List implements Blobs. A listing that races with a merge can miss both the pack and its sources,
// which would look like a gap, so it is repeated until it is stable.
func (d *directory) List(ctx context.Context) (map[string]int64, error) {
	before, err := d.list()
	for err == nil {
		var now map[string]int64
		if now, err = d.list(); err == nil && maps.Equal(before, now) {
			return now, nil
		}
		before, err = now, cmp.Or(err, ctx.Err())
	}
	return nil, err
}

func (d *directory) list() (map[string]int64, error) {
	entries, err := os.ReadDir(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	sizes := make(map[string]int64, len(entries))
	for _, e := range entries {
		info, infoErr := e.Info()
		switch {
		case errors.Is(infoErr, fs.ErrNotExist): // dropped meanwhile
		case infoErr != nil:
			return nil, infoErr // leaving it out would look like a gap
		case info.Mode().IsRegular():
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, err
}

// Slice implements Blobs.
func (d *directory) Slice(_ context.Context, name string, offset, length int64) ([]byte, error) {
	data := make([]byte, length)
	return data, d.readAt(name, data, offset)
}

// Database implements Blobs.
func (*directory) Database() Database { return nil }

func (d *directory) readAt(name string, data []byte, offset int64) error {
	file, err := os.Open(filepath.Join(d.path, name))
	if err != nil {
		return err
	}
	_, err = file.ReadAt(data, offset)
	return errors.Join(err, file.Close())
}

// Get implements Blobs.
func (d *directory) Get(_ context.Context, name string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(d.path, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrDropped
	}
	return data, err
}

// Delete implements Blobs. It also removes what a crash has left of a Put.
func (d *directory) Delete(_ context.Context, names ...string) error {
	var errs []error
	for _, name := range names {
		if err := os.Remove(filepath.Join(d.path, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	parts, err := durable.Match(d.path, "*"+partSuffix)
	for _, path := range parts {
		if info, err := os.Stat(path); err == nil && strings.HasSuffix(path, partSuffix) && info.Mode().IsRegular() {
			errs = append(errs, os.Remove(path))
		}
	}
	return errors.Join(append(errs, err)...)
}

// Scarce implements Blobs: history is dropped before the disk is so full that writes are
// refused.
func (d *directory) Scarce() bool {
	free, err := durable.Free(d.data)
	return err == nil && free < space.Spare(d.data)
}

// Lock implements Blobs: a data directory has one server.
func (*directory) Lock(context.Context) (unlock func()) { return func() {} }
