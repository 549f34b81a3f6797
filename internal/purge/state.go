package purge

import (
	"context"
)

// State is what a server knows of purges. Its JSON form is stored and sent, so fields may be added, but not changed.
type State struct {
	Data    string           `json:"data,omitempty"`    // the name of the data
	InForce List             `json:"purges,omitempty"`  // in that data
	Lost    List             `json:"lost,omitempty"`    // to be renewed, unless the data has them
	Foreign []string         `json:"foreign,omitempty"` // see Ledger
	Erased  map[string]int64 `json:"erased,omitempty"`  // the newest purge that each node has carried out, by ID
}

// IsEmpty reports whether s knows of no purge.
func (s State) IsEmpty() bool { return len(s.InForce)+len(s.Lost)+len(s.Foreign) == 0 }

// The gRPC methods, which etcd does not have. Their response is a BytesValue with the JSON of a State.
const (
	Service = "keelson.history.v1.Ledger"

	// ListMethod takes a VersionsRequest with ranges that the caller may read.
	ListMethod = "/" + Service + "/List"
	// ExchangeMethod takes a BytesValue with the JSON of a State, and is for nodes.
	ExchangeMethod = "/" + Service + "/Exchange"
)

// Server is the part of a server that keeps its purges.
type Server interface {
	// Attach is called once, before any request, with the way to write to the store.
	Attach(KV)
	// Exchange notes the progress of other nodes, which may be nil, and returns the server's state. It is safe for concurrent use.
	Exchange(ctx context.Context, erased map[string]int64) (State, error)
}
