package server

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// This file has the rules for a shared database that is away, or has lost writes. A server cannot tell an outage of the
// database from being cut off alone. So it first waits for the database, and later sends its clients to other servers.

const (
	// writeOutage is the outage after which new writes fail at once. It is kube-apiserver's deadline.
	writeOutage = 34 * time.Second
	// watchOutage is the outage after which watches end if they require a leader: two minutes, and the time to reconnect.
	// kube-apiserver drops its caches 30 s later.
	watchOutage = 2*time.Minute + 10*time.Second
)

// DatabaseState is what a server knows about its shared database.
type DatabaseState struct {
	Outage time.Duration // how long the server has been unable to use it; 0 if it answers
	Lost   bool          // it has lost acknowledged writes, and the data is not open again yet
	Losses int           // the losses that preceded the newest generation
}

func (s *Server) outage() time.Duration {
	if s.cfg.Database == nil {
		return 0
	}
	return s.cfg.Database().Outage
}

// lossesKey is the context key of DatabaseState.Losses at a write's arrival. gRPC's handlers take no other argument.
type lossesKey struct{}

// guardWrite serves a write on a shared database.
//
// Invariant: a write that arrives before the data is open again after a loss is never applied to that data. Its client
// may rely on a lost write, as when it deletes the old key after it has written the new one.
func (s *Server) guardWrite(ctx context.Context, m *method, serve func(context.Context) (any, error)) (any, error) {
	db := s.cfg.Database()
	if !m.survivesLoss {
		if db.Lost {
			return nil, errLostWrites
		}
		ctx = context.WithValue(ctx, lossesKey{}, db.Losses)
	}
	if db.Outage > writeOutage && !s.wroteRecently() {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	resp, err := serve(ctx)
	if err != nil && s.lostSinceArrival(ctx) { // clients would repeat it after some errors, such as a token that has ended
		return nil, errLostWrites
	}
	if err == nil && db.Outage > 0 {
		s.wroteInOutage.Store(new(time.Now()))
	}
	return resp, err
}

// wroteRecently reports whether the database is only slow: it fails to answer polls in time, but still commits.
func (s *Server) wroteRecently() bool {
	at := s.wroteInOutage.Load()
	return at != nil && time.Since(*at) <= writeOutage
}

// lostSinceArrival reports whether ctx belongs to a write that a loss has overtaken.
func (s *Server) lostSinceArrival(ctx context.Context) bool {
	if s.cfg.Database == nil {
		return false
	}
	losses, guarded := ctx.Value(lossesKey{}).(int)
	if !guarded {
		return false
	}
	db := s.cfg.Database()
	return db.Lost || db.Losses != losses
}

// despiteLoss exempts the writes of ctx from guardWrite's invariant.
func despiteLoss(ctx context.Context) context.Context {
	return context.WithValue(ctx, lossesKey{}, nil)
}

// outlastsOutage reports whether req is served without the database for now, even if its client requires a leader.
func (s *Server) outlastsOutage(m *method, req any) bool {
	return s.cfg.Database != nil && m.patient.has(req) && s.outage() < watchOutage
}

// awaitLongOutage reports whether an outage has reached watchOutage before ctx has ended.
func (s *Server) awaitLongOutage(ctx context.Context) bool {
	for {
		left := watchOutage - s.outage()
		if left <= 0 {
			return true
		}
		if !jobs.Sleep(ctx, left) {
			return false
		}
	}
}
