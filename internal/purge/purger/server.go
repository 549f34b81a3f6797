// Package purger carries out purges on a running server. It erases the purged versions from the server's files, keeps each
// purge beside the data and the backups, and renews the purges that the data has lost.
//
// A Server lives as long as the process. Each generation of the data has its own Purger.
package purger

import (
	"context"
	"fmt"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
)

// Node is the part of a cluster node that purges need.
type Node interface {
	Members() []*pb.Member
	// ControlConn returns the connection to another member, or nil.
	ControlConn(id uint64) *grpc.ClientConn
}

// Server implements purge.Server across generations. Its exported fields are set once, before the first call.
type Server struct {
	Log     *logrus.Entry
	Place   driver.Location
	DataDir string           // holds the copies of replaced data if Place has no directory; may be empty
	History *archive.Archive // nil if this server keeps none
	Backups *service.Service

	// AddPredecessors adds the data of etcd or kine that keelson has set aside, and the backups that it has lost sight of,
	// if they may have purged values.
	AddPredecessors func(context.Context, copies.Left, purge.List)

	// Serving returns the purger of the generation that serves, and waits while one is being loaded.
	Serving func(context.Context) (*Purger, error)

	Node     Node // nil unless the server is a node of a cluster
	MemberID uint64

	kv    purge.KV
	known purge.List // for the next generation, whose database may have lost them; belongs to the running purger
}

// Attach implements purge.Server.
func (s *Server) Attach(kv purge.KV) { s.kv = kv }

// Exchange implements purge.Server.
func (s *Server) Exchange(ctx context.Context, erased map[string]int64) (state purge.State, _ error) {
	p, err := s.Serving(ctx)
	if err != nil {
		return state, err
	}
	p.noteErased(erased)
	select {
	case <-p.started:
	case <-time.After(exchangeTimeout):
		return state, fmt.Errorf("%w: this server has not caught up yet", store.ErrUnavailable)
	}
	state.InForce, err = p.store.Purges(ctx)
	state.Erased, state.Foreign = p.noteErased(nil), p.ledger.Foreign()
	return state, err
}
