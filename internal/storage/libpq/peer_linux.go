package libpq

import (
	"errors"
	"fmt"
	"net"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"
)

// checkPeer makes sure that the process at the other end of a socket runs as user name.
func checkPeer(c *net.UnixConn, name string) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	var failed error
	if err := errors.Join(raw.Control(func(fd uintptr) {
		peer, failed = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}), failed); err != nil {
		return err
	}
	u, err := user.LookupId(strconv.Itoa(int(peer.Uid)))
	if err != nil {
		return fmt.Errorf("requirepeer: %w", err)
	}
	if u.Username != name {
		return fmt.Errorf("%w: %s", errPeer, u.Username)
	}
	return nil
}
