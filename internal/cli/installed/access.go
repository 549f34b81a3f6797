package installed

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// ErrDenied means that the service's user lacks access to a file.
var ErrDenied = errors.New("permission denied")

// CanRead returns ErrDenied if the service's user cannot read path. Any other error means that this process cannot tell.
func (s *Service) CanRead(ctx context.Context, path string) error {
	return s.test(ctx, `test -r "$1"`, path)
}

// CanWrite is CanRead for creating files in the directory at path.
func (s *Service) CanWrite(ctx context.Context, path string) error {
	return s.test(ctx, `test -w "$1" && test -x "$1"`, path)
}

// CanAppend is CanRead for writing to the file at path.
func (s *Service) CanAppend(ctx context.Context, path string) error {
	return s.test(ctx, `test -w "$1"`, path)
}

// Provides reports whether the service gets the directory at path, or one above it, at each start.
func (s *Service) Provides(path string) bool { return isUnder(path, s.Provided) }

// Confines reports whether systemd's sandbox keeps the service from writing at path, which exists.
func (s *Service) Confines(path string) bool {
	target, _ := filepath.EvalSymlinks(path) // path itself still counts
	allowed := slices.Concat(s.Writable, s.Provided)
	return s.Writable != nil && !isUnder(path, allowed) && !isUnder(target, allowed)
}

func isUnder(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/") })
}

// test asks the kernel, which also knows the ACLs and the directories on the way.
func (s *Service) test(ctx context.Context, script, path string) error {
	if s.User == "" { // root
		return nil
	}
	account, err := s.credential()
	if err != nil {
		return err
	}
	shell := exec.CommandContext(ctx, "/bin/sh", "-c", script, "sh", path)
	shell.Env = []string{}
	if int(account.Uid) != os.Geteuid() {
		shell.SysProcAttr = &syscall.SysProcAttr{Credential: account}
	}
	err = shell.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return ErrDenied
	}
	return err
}

func (s *Service) credential() (*syscall.Credential, error) {
	account, err := user.Lookup(s.User)
	if err != nil {
		if account, _ = user.LookupId(s.User); account == nil {
			return nil, err
		}
	}
	groups, err := account.GroupIds()
	if err != nil {
		return nil, err
	}
	for _, name := range s.Groups {
		if group, err := user.LookupGroup(name); err == nil {
			name = group.Gid
		}
		groups = append(groups, name)
	}
	var ids []uint32
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, user.UnknownGroupError(text)
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}
