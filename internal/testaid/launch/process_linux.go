package launch

import "syscall"

// EndWithParent makes the kernel send signal to the process when the test process ends.
func EndWithParent(signal syscall.Signal) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: signal}
}
