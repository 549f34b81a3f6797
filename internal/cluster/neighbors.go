package cluster

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"runtime"
	"sync"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// maxNeighbors is how many nodes can announce the same peer.
const maxNeighbors = 8

// neighbors announces a node's peers on loopback, so that an empty node there knows at once whether to
// expect a call. An announcement is an abstract socket, which is visible exactly where loopback is,
// and disappears with its process. Only Linux has these.
type neighbors struct {
	sockets sync.Map // a net.PacketConn by peer URL
}

func announcement(peerURL string, slot int) string {
	return fmt.Sprintf("@keelson-peer-%.12x-%d", sha256.Sum256([]byte(peerURL)), slot)
}

func (n *neighbors) announce(h system.Host, peerURL string) {
	if _, done := n.sockets.Load(peerURL); done || runtime.GOOS != "linux" || !isLoopback(peerURL) {
		return
	}
	for slot := range maxNeighbors {
		if conn, err := h.OS().ListenPacket(context.Background(), "unixgram", announcement(peerURL, slot)); err == nil {
			n.sockets.Store(peerURL, conn)
			return
		}
	}
}

func (n *neighbors) close() {
	for _, conn := range n.sockets.Range {
		_ = conn.(net.PacketConn).Close()
	}
}

// isAnnounced reports whether a node on this node's machine has a peer at this URL.
func (n *Node) isAnnounced(peerURL string) bool {
	for slot := range maxNeighbors {
		if conn, err := n.host.OS().Dial(context.Background(), net.Dialer{}, "unixgram", announcement(peerURL, slot)); err == nil {
			_ = conn.Close()
			return true
		}
	}
	return false
}

func isLoopback(peerURL string) bool {
	u, err := endpoint.ParseURL(peerURL)
	return err == nil && u.Loopback()
}
