package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
)

// OpenFile opens a file in etcd's format and verifies it.
func OpenFile(ctx context.Context, cmd Caller, file string, skipHashCheck bool) (*etcdfile.Reader, error) {
	src, err := VerifyPath(ctx, cmd, file)
	if src, err = Verified(ctx, cmd, file, src, err, skipHashCheck); err != nil {
		return nil, err
	}
	if err := checkWAL(cmd, file, src); err != nil {
		return nil, errors.Join(err, src.Close())
	}
	return src, nil
}

// Verified explains err, the result of opening src, and refuses a file without a checksum.
func Verified(ctx context.Context, cmd Caller, file string, src *etcdfile.Reader, err error, skipHashCheck bool) (*etcdfile.Reader, error) {
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, errors.New("interrupted: nothing was changed")
	case err != nil:
		return nil, fmt.Errorf("nothing was changed: %w", err)
	case !src.HasChecksum() && !skipHashCheck:
		err := fmt.Errorf("%s: nothing was changed: the file has no checksum, but every snapshot has one", file)
		if cmd.Flags().Lookup("skip-hash-check") != nil {
			err = fmt.Errorf("%w; for the db file of a stopped etcd use --skip-hash-check", err)
		}
		return nil, errors.Join(err, src.Close())
	}
	return src, nil
}

// checkWAL refuses the db file in etcd's data directory if it lacks writes that etcd has
// acknowledged.
func checkWAL(cmd Caller, file string, src *etcdfile.Reader) error {
	whole, err := filepath.EvalSymlinks(file)
	if err == nil {
		whole, err = filepath.Abs(whole)
	}
	if err != nil {
		return err
	}
	dir, ok := strings.CutSuffix(whole, etcddir.Database)
	if !ok {
		return nil
	}
	err = src.CheckWAL(filepath.Join(dir, etcddir.Log))
	switch {
	case errors.Is(err, etcdfile.ErrNoWAL):
		Warnf(cmd, "%s: etcd's write-ahead log is not in its data directory: if etcd was killed, its last writes are missing", file)
		return nil
	case err != nil:
		return fmt.Errorf("%s: nothing was changed: %w; if etcd was killed, start and stop it once more, or save a snapshot; to restore the file without these writes, copy it to another directory", file, err)
	}
	return nil
}

// FilterAuth returns src, without its users and roles if withoutAuth is set.
func FilterAuth(src snapshot.Source, withoutAuth bool) snapshot.Source {
	if withoutAuth {
		return snapshot.WithoutAuth(src)
	}
	return src
}

// VerifyPath opens a file in etcd's format, and shows the progress of its verification.
func VerifyPath(ctx context.Context, cmd Caller, path string) (*etcdfile.Reader, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil, fmt.Errorf("the directory %s has no backups: check the path, and that its volume is mounted; subdirectories are not searched", path)
	} else if err == nil && !info.Mode().IsRegular() { // opening a pipe could wait forever
		return nil, fmt.Errorf("%s: %w: it is not a file", path, snapshot.ErrInvalid)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	src, err := verifyFile(ctx, cmd, path, file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return src, nil
}

// verifyFile is VerifyPath for an open file. name is for people.
func verifyFile(ctx context.Context, cmd Caller, name string, file *os.File) (*etcdfile.Reader, error) {
	file, err := decrypted(cmd, file)
	if err != nil {
		return nil, err
	}
	p := StartByteProgress(cmd.ErrOrStderr(), "verifying "+name)
	defer p.End()
	return etcdfile.OpenFile(ctx, file, etcdfile.OpenOptions{Report: p.Update})
}
