package backfill

import (
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/history/archive"
)

const (
	service = "keelson.backfill.v1.Backfill"

	// Parts share a connection with Raft's messages, so they are small, and only one is in flight.
	partBytes   = 128 << 10
	partTimeout = time.Minute
)

var (
	errStranger    = errors.New("this node belongs to another cluster")
	errUnreachable = errors.New("its peer URL cannot be used")
)

type request struct {
	Cluster uint64 `json:"cluster"`
	Origin  uint64 `json:"origin"`

	// For Read.
	Name   string `json:"name,omitempty"`
	Offset int64  `json:"offset,omitempty"`
	Length int64  `json:"length,omitempty"`
}

// Register adds the service to the server of the peer port.
func (n *Node) Register(s grpc.ServiceRegistrar) {
	raftpeer.Serve(s, service, raftpeer.Method("Offer", n.offer), raftpeer.Method("Read", n.read))
}

func (n *Node) admits(r request) bool {
	id, origin := n.Cluster()
	return r.Cluster == id && (r.Origin == origin || min(r.Origin, origin) == 0)
}

func (n *Node) offer(ctx context.Context, r request) (archive.Offer, error) {
	if !n.admits(r) {
		return archive.Offer{}, errStranger
	}
	_, compacted, err := n.revisions(ctx)
	if err != nil || !n.active() {
		return archive.Offer{Oldest: math.MaxInt64}, err
	}
	return n.Archive.Offer(ctx, compacted)
}

func (n *Node) read(ctx context.Context, r request) ([]byte, error) {
	if !n.admits(r) {
		return nil, errStranger
	}
	if !n.active() {
		return nil, archive.ErrDropped
	}
	return n.Archive.ReadOffered(ctx, r.Name, r.Offset, min(r.Length, partBytes))
}

func (n *Node) call(ctx context.Context, p Peer, method string, r request, response any) error {
	if p.Conn == nil {
		return errUnreachable
	}
	r.Cluster, r.Origin = n.Cluster()
	return raftpeer.Invoke(ctx, p.Conn, "/"+service+"/"+method, r, response)
}

func (n *Node) askOffer(ctx context.Context, p Peer) (offer archive.Offer, err error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	err = n.call(ctx, p, "Offer", request{}, &offer)
	return offer, err
}

func (n *Node) fetch(ctx context.Context, p Peer, name string, size int64) ([]byte, error) {
	data := make([]byte, 0, size)
	for offset := int64(0); offset < size; offset += partBytes {
		var part []byte
		bounded, cancel := context.WithTimeout(ctx, partTimeout)
		err := n.call(bounded, p, "Read", request{Name: name, Offset: offset, Length: min(size-offset, partBytes)}, &part)
		cancel()
		if err != nil {
			return nil, err
		}
		data = append(data, part...)
	}
	return data, nil
}
