//go:build !linux

package libpq

import (
	"errors"
	"net"
)

func checkPeer(*net.UnixConn, string) error {
	return errors.New("requirepeer works only on Linux: remove it, or use TLS")
}
