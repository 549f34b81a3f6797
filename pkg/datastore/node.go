// Package datastore declares a node of a cluster.
package datastore

import (
	"github.com/keelson-io/keelson/internal/base/endpoint"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/server"
)

// Node is a Store of replicated data: one node of a cluster, in which each node has its
// own copy.
type Node interface {
	driver.Backend
	server.Cluster

	// IDs returns the ids of the cluster and of this node.
	IDs() (cluster, node uint64)

	// IsNew reports whether this is the first start of the node.
	IsNew() bool

	// Term returns the term of the leader.
	Term() uint64

	// MinLeaseTTL returns the shortest TTL of a lease in seconds.
	MinLeaseTTL() int64

	// PeerURLs returns the URLs where the node listens for other nodes.
	PeerURLs() []endpoint.URL

	// Certificates returns the certificates that other nodes see; nil without TLS.
	Certificates() *listen.Certs

	// Serve receives what other nodes send: Raft messages, and requests that they pass on
	// to the leader, which api answers. It calls ready once clients get answers, and
	// failed if it cannot go on. clientURLs are the URLs at which clients reach this
	// node.
	Serve(api *server.Server, clientURLs []string, ready func(), failed func(error))

	// WaitsFor says, for people, what the node waits for before it is ready. It is empty
	// if the node waits for nothing.
	WaitsFor() string

	// HandOver lets another node become the leader, so that nobody has to wait for an
	// election.
	HandOver()
}
