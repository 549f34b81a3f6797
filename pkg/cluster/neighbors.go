package cluster

import (
	"crypto/sha256"
	"fmt"
	"net"
	"runtime"
	"sync"

	"github.com/keelson-io/keelson/pkg/listen"
)

// maxNeighbors is how many nodes can announce the same peer.
const maxNeighbors = 8

// neighbors announces a node's peers on loopback, so that an empty node there knows at once whether to
// expect a call. An announcement is an abstract socket, which is visible exactly where loopback is,
// and disappears with its process. Only Linux has these.
type neighbors struct {
	sockets sync.Map // a *net.UnixConn by peer URL
}

func announcement(peerURL string, slot int) *net.UnixAddr {
	return &net.UnixAddr{Net: "unixgram", Name: fmt.Sprintf("@keelson-peer-%.12x-%d", sha256.Sum256([]byte(peerURL)), slot)}
}

func (n *neighbors) announce(peerURL string) {
	if _, done := n.sockets.Load(peerURL); done || runtime.GOOS != "linux" || !isLoopback(peerURL) {
		return
	}
	for slot := range maxNeighbors {
		if conn, err := net.ListenUnixgram("unixgram", announcement(peerURL, slot)); err == nil {
			n.sockets.Store(peerURL, conn)
			return
		}
	}
}

func (n *neighbors) close() {
	for _, conn := range n.sockets.Range {
		_ = conn.(*net.UnixConn).Close()
	}
}

// isAnnounced reports whether a node on this machine has a peer at this URL.
func isAnnounced(peerURL string) bool {
	for slot := range maxNeighbors {
		if conn, err := net.DialUnix("unixgram", nil, announcement(peerURL, slot)); err == nil {
			_ = conn.Close()
			return true
		}
	}
	return false
}

func isLoopback(peerURL string) bool {
	u, err := listen.ParseURL(peerURL)
	return err == nil && u.Loopback()
}
