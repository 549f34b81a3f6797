//go:build !linux

package launch

import "syscall"

// EndWithParent does nothing here: only Linux has this.
func EndWithParent(syscall.Signal) *syscall.SysProcAttr { return &syscall.SysProcAttr{} }
