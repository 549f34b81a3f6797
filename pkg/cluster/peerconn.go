package cluster

import "google.golang.org/grpc"

// PeerConn returns the connection to the peer port of another member, or nil if there is none.
func (n *Node) PeerConn(id uint64) *grpc.ClientConn { return n.peers.Conn(id) }
