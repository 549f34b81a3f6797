package harness

import (
	"net"
	"syscall"
)

// peerPID returns the process at the other end of a unix socket's connection.
func peerPID(c *net.UnixConn) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var peer *syscall.Ucred
	var found error
	if err := raw.Control(func(fd uintptr) {
		peer, found = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	}); err != nil {
		return 0, err
	}
	if found != nil {
		return 0, found
	}
	return int(peer.Pid), nil
}
