package simulation

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// image is a copy of a directory, by relative path.
type image map[string]imageFile

type imageFile struct {
	info fs.FileInfo
	data []byte // without the zeros at the end, of which reserves and Raft's log have megabytes
}

// takeImage is crash-consistent if no goroutine runs meanwhile.
func takeImage(dir string) image {
	im := image{}
	check(filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		file := imageFile{info: info}
		if info.Mode().IsRegular() {
			file.data = readData(path, info.Size())
		}
		im[strings.TrimPrefix(path, dir)] = file
		return nil
	}))
	return im
}

// readData skips the holes of a file.
func readData(path string, size int64) (data []byte) {
	f := must(os.Open(path))
	defer f.Close()
	for end := int64(0); end < size; {
		start, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, syscall.ENXIO) {
			break
		}
		check(err)
		end = must(f.Seek(start, unix.SEEK_HOLE))
		data = append(data, make([]byte, end-int64(len(data)))...)
		must(f.ReadAt(data[start:], start))
	}
	return data
}

// writeTo makes dir equal to the image. Files that exist keep their inodes.
func (im image) writeTo(dir string) {
	check(os.MkdirAll(dir, 0o700))
	check(filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if _, kept := im[strings.TrimPrefix(path, dir)]; kept || err != nil {
			return err
		}
		check(os.RemoveAll(path))
		if info.IsDir() {
			return filepath.SkipDir
		}
		return nil
	}))
	for _, name := range slices.Sorted(maps.Keys(im)) {
		switch file, path := im[name], dir+name; {
		case file.info.IsDir():
			check(os.MkdirAll(path, file.info.Mode().Perm()))
		case file.info.Mode().IsRegular():
			check(os.WriteFile(path, file.data, file.info.Mode().Perm()))
			check(os.Truncate(path, file.info.Size()))
			check(os.Chtimes(path, file.info.ModTime(), file.info.ModTime()))
		}
	}
}

// find returns a file that has text, or "".
func (im image) find(text string) string {
	for name, file := range im {
		if bytes.Contains(file.data, []byte(text)) {
			return name
		}
	}
	return ""
}

// check is for errors of the simulation itself.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
