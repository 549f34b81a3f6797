//go:build !linux

package harness

import "net"

// peerPID is not implemented here. Block then blocks nothing.
func peerPID(*net.UnixConn) (int, error) { return 0, nil }
