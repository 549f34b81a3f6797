package smallfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/shellquote"
)

// ErrPublic marks a file with a password that is not private.
var ErrPublic = errors.New("every user of this machine can read the password")

// CheckPrivate returns ErrPublic if every user can read the file at path. It leaves other errors to whoever reads the file.
//
// The first process of a container has no other users beside it, and Kubernetes and Docker mount secrets for all to read.
func CheckPrivate(path string) error {
	if path == "" || os.Getpid() == 1 || !isPublic(path) {
		return nil
	}
	return fmt.Errorf("%w in %s: run chmod o-rwx %s, and give the file the owner or the group that keelson runs as",
		ErrPublic, path, shellquote.Word(path))
}

func isPublic(path string) bool {
	target, err := filepath.EvalSymlinks(path)
	if err == nil {
		target, err = filepath.Abs(target)
	}
	if err != nil || !allows(target, 0o004) {
		return false
	}
	for dir := filepath.Dir(target); allows(dir, 0o001); dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return true
		}
	}
	return false
}

func allows(path string, permission fs.FileMode) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&permission != 0 && (info.IsDir() || info.Mode().IsRegular() && info.Size() > 0)
}
