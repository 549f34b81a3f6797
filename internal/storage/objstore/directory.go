package objstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
)

// Directory is a Store in the file system. Create needs hard links. Keep renames files, so they
// must be on the same file system.
type Directory string

func (d Directory) String() string { return string(d) }

// tryFile is the file that Try writes. It always has the same name, so that no more
// than one is ever left.
const tryFile = ".keelson.try"

// Try implements Store: it makes the directory, and a file in it.
func (d Directory) Try(ctx context.Context) error {
	err := os.MkdirAll(string(d), 0o700)
	if err == nil {
		err = os.WriteFile(filepath.Join(string(d), tryFile), nil, 0o600)
	}
	if err != nil {
		return durable.Explain(err, string(d))
	}
	if err := d.Remove(ctx, tryFile); err != nil {
		return fmt.Errorf("%w: %w", ErrNotRemoved, err)
	}
	return nil
}

// List implements Store.
func (d Directory) List(_ context.Context, prefix string) ([]string, error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() && strings.HasPrefix(e.Name(), prefix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Keep implements Store.
func (d Directory) Keep(ctx context.Context, path, name string) error {
	if err := errors.Join(ctx.Err(), durable.Sync(path)); err != nil {
		return err
	}
	if err := os.Rename(path, filepath.Join(string(d), name)); err != nil {
		return err
	}
	if err := durable.Sync(string(d)); err != nil {
		return errors.Join(err, d.Remove(ctx, name))
	}
	return nil
}

// Remove implements Store.
func (d Directory) Remove(_ context.Context, name string) error {
	err := os.Remove(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Tidy implements Store: Keep leaves nothing.
func (d Directory) Tidy(context.Context, string) error { return nil }

// tempName is the name of a file that Create is writing, with the time in Unix seconds.
const tempName = ".keelson-upload-%d-"

// Create implements Bucket. Unlike a rename, a link never replaces a file.
func (d Directory) Create(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return durable.Explain(err, string(d))
	}
	return Existing{d}.Create(ctx, name, data)
}

// Existing is a Directory that Create does not make if it is missing, as while its share is not mounted.
type Existing struct{ Directory }

// Create implements Bucket.
func (d Existing) Create(ctx context.Context, name string, data []byte) error {
	return d.create(ctx, name, data, false)
}

// CreateReadable is Create for an object without secrets, which the server can read even if root writes it.
// It makes no directory.
func (d Directory) CreateReadable(ctx context.Context, name string, data []byte) error {
	return d.create(ctx, name, data, true)
}

func (d Directory) create(ctx context.Context, name string, data []byte, readable bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	dir := d.String()
	file, err := os.CreateTemp(dir, fmt.Sprintf(tempName, time.Now().Unix()))
	if err != nil {
		return durable.Explain(err, dir)
	}
	if readable {
		_ = file.Chmod(0o644) // some shares have fixed modes
	}
	_, err = paced.NewWriter(file).Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = explainLink(os.Link(file.Name(), filepath.Join(dir, name)))
	}
	_ = os.Remove(file.Name()) // otherwise IsAbandoned finds it
	if syncErr := durable.Sync(dir); syncErr != nil {
		return syncErr
	}
	return err
}

// Put implements Store. The file is readable by the server even if root writes it.
func (d Directory) Put(ctx context.Context, name string, data []byte) error {
	file, err := os.CreateTemp(string(d), fmt.Sprintf(tempName, time.Now().Unix()))
	if err != nil {
		return durable.Explain(err, string(d))
	}
	defer func() { _ = os.Remove(file.Name()) }() // unless it was renamed
	_ = file.Chmod(0o644)                         // some shares have fixed modes
	_, err = paced.NewWriter(file).Write(data)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return d.Keep(ctx, file.Name(), name)
}

// Walk implements Store. It continues after a directory that cannot be read.
func (d Directory) Walk(ctx context.Context, visit func(Object)) (failed error) {
	err := fs.WalkDir(os.DirFS(string(d)), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil && (name == "." || !errors.Is(err, fs.ErrNotExist)):
			failed = errors.Join(failed, fmt.Errorf("%s: %w", d, err))
		case e.Name() == "lost+found" && e.IsDir():
			return fs.SkipDir
		case e.Type().IsRegular():
			if info, err := e.Info(); err == nil { // otherwise it has just expired
				visit(Object{name, info.ModTime()})
			}
		}
		return ctx.Err()
	})
	return errors.Join(err, failed)
}

// explainLink adds advice to the errors of file systems without hard links, such as exFAT and rclone.
func explainLink(err error) error {
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EIO) || errors.Is(err, errors.ErrUnsupported) {
		return advice.Hint(err, ": check that the file system supports hard links")
	}
	return err
}

// Get implements Bucket.
func (d Directory) Get(ctx context.Context, name string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(string(d), name))
}

// Sizes implements Bucket. A missing directory is an error: its volume may not be mounted.
func (d Directory) Sizes(context.Context) (map[string]int64, error) {
	return fileSizes(string(d), os.Stat)
}

// fileSizes lists dir again if a file vanishes meanwhile. Its replacement was stored first, but
// perhaps after the names were read, and a chain without both would seem to end early.
func fileSizes(dir string, stat func(string) (fs.FileInfo, error)) (map[string]int64, error) {
	for try := 1; ; try++ {
		entries, err := os.ReadDir(dir)
		sizes, vanished := make(map[string]int64, len(entries)), false
		for _, e := range entries {
			switch info, err := stat(filepath.Join(dir, e.Name())); {
			case errors.Is(err, fs.ErrNotExist):
				vanished = true
			case err != nil:
				return nil, err
			case info.Mode().IsRegular():
				sizes[e.Name()] = info.Size()
			}
		}
		if err != nil || !vanished || try == 3 {
			return sizes, err
		}
	}
}

// Delete implements Bucket.
func (d Directory) Delete(ctx context.Context, name string) error { return d.Remove(ctx, name) }

// IsAbandoned reports whether name is a temporary file that a crash during Create has left.
func IsAbandoned(name string) bool {
	var began int64
	_, err := fmt.Sscanf(name, tempName, &began)
	return err == nil && time.Since(time.Unix(began, 0)).Abs() > time.Hour
}
