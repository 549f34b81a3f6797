package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
)

// Explain adds to an error why the file system has refused a file in dir, or dir
// itself, and what there is to do. Every other error, and nil, stays as it is.
func Explain(err error, dir string) error {
	refused, ok := errors.AsType[*fs.PathError](err)
	if dir == "" || !ok || !contains(dir, refused.Path) && !contains(refused.Path, dir) {
		return err
	}
	switch {
	case errors.Is(err, errExplained):
	case errors.Is(refused, syscall.EROFS):
		return advice.Hint(advice.Tag(err, errExplained), ": mount the file system for writing, or choose another directory")
	case errors.Is(refused, fs.ErrPermission):
		return advice.Hint(advice.Tag(err, errExplained), ": %s", whyRefused(refused.Path, dir))
	}
	return err
}

// errExplained marks an error that has this advice already.
const errExplained advice.Code = "access-refused"

// contains reports whether path is dir or below it.
func contains(dir, path string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && below != ".." && !strings.HasPrefix(below, "../")
}

func whyRefused(path, dir string) string {
	me, place := userName(os.Geteuid()), shellquote.Path(dir)
	if os.Geteuid() == 0 {
		return fmt.Sprintf("even root has no access, as with NFS (root_squash), SELinux, AppArmor, or a container without CAP_DAC_OVERRIDE: allow access there, or run keelson as the owner of %s", place)
	}
	if closed := closedAbove(dir); closed != "" {
		return fmt.Sprintf("keelson runs as user %s, which has no access to %s: choose another directory", me, closed)
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Sprintf("keelson runs as user %s, which may not create the directory: create it as root: install -d -m 700 -o %s %s",
			me, shellquote.Word(me), place)
	}
	if owner := ownerOf(dir); owner != "" && owner != me && owner != userName(0) { // chown would take the data from its server
		return fmt.Sprintf("%[1]s belongs to user %[2]s, but keelson runs as %[3]s: run it as %[2]s, or with sudo. "+
			"Only if the server itself now runs as %[3]s, change the owner as root: chown -R %[5]s: %[4]s",
			dir, owner, me, place, shellquote.Word(me))
	}
	for _, at := range []string{path, filepath.Dir(path), dir} {
		if owner := ownerOf(at); owner != "" && owner != me {
			return fmt.Sprintf("%s belongs to user %s, but keelson runs as %s: change the owner as root: chown -R %s: %s",
				at, owner, me, shellquote.Word(me), place)
		}
	}
	return fmt.Sprintf("the file mode denies access to its owner, %s: chmod -R u+rwX %s", me, place)
}

// closedAbove returns the first directory on the way to dir that cannot be entered,
// or nothing.
func closedAbove(dir string) string {
	above := filepath.Dir(dir)
	if above == dir {
		return ""
	}
	if closed := closedAbove(above); closed != "" {
		return closed
	}
	if errors.Is(unix.Access(above, unix.X_OK), fs.ErrPermission) {
		return above
	}
	return ""
}

// ownerOf returns the name of a file's owner; empty if there is no such file, or it
// cannot be seen.
func ownerOf(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return userName(int(s.Uid))
	}
	return ""
}

// userName returns the name of a user, or the number if there is none.
func userName(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}
