package server

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/auth"
)

// maxAuthAttempts limits the retries of a request while users or roles keep changing.
const maxAuthAttempts = 10

// authEnabled reports whether authentication is on, as far as this node knows.
func (s *Server) authEnabled() bool { return s.data.Newest().Store.Auth().Enabled() }

// withAuth calls next if the caller has the permissions that req needs. If users or roles
// change before the request is served, it is checked and tried again.
func (s *Server) withAuth(ctx context.Context, m *method, req any, next grpc.UnaryHandler) (any, error) {
	for try := 1; ; try++ {
		asked, again, err := s.authorize(ctx, m, req)
		var resp any
		if err == nil {
			resp, err = next(asked, req)
		}
		if !again || !isOldRevision(err) || try == maxAuthAttempts {
			s.logRefused(ctx, asked, m, err)
			s.lockout.observe(req, err, time.Now)
			return resp, err
		}
		if err := s.fence(ctx); err != nil { // another node may have made the change
			return nil, err
		}
	}
}

func isOldRevision(err error) bool {
	return err != nil && errors.Is(err, rpctypes.ErrGRPCAuthOldRevision)
}

// authorize identifies the caller of req and checks the permissions that the store does not
// check. The returned context carries the caller to the store; it is nil if the caller
// could not be identified. again reports whether a retry may succeed.
func (s *Server) authorize(ctx context.Context, m *method, req any) (asked context.Context, again bool, err error) {
	if m.perms.needs == nil || !s.authEnabled() || auth.IsInternal(ctx) {
		return ctx, true, nil
	}
	if m.perms.validate != nil {
		if err := m.perms.validate(s, req); err != nil {
			return nil, false, toStatus(ctx, err)
		}
	}
	who, err := s.callerOf(ctx)
	if err != nil {
		return nil, false, toStatus(ctx, err)
	}
	if who.internal {
		return auth.Internal(ctx), false, nil
	}
	asked, request := auth.Ask(ctx, who.Caller)
	request.Revocable = who.Known && s.authn.kind == auth.SimpleTokens
	m.perms.needs(req, request)
	if !m.perms.checkedByStore {
		err = s.checkPermissions(asked)
	}
	if err == nil && request.ReadsAt > 0 {
		err = s.checkOldest(request)
	}
	// This node may not know yet of a right that was granted.
	if err != nil && who.refreshed && who.Known && s.catchUp(ctx) == nil && s.data.Newest().Store.Auth().Revision() != who.Revision {
		err = rpctypes.ErrGRPCAuthOldRevision
	}
	return asked, who.refreshed, err
}

// checkOldest fails if r reads a revision from before its tenant arrived on this server. If the
// limit changes afterwards, so does the auth revision, and the request is checked again. A limit
// in the future was copied from other data, and is ignored.
func (s *Server) checkOldest(r *auth.Request) error {
	store := s.data.Newest().Store
	oldest := store.Auth().Limits(r.User).Oldest
	if current, _ := store.Revision(); r.ReadsAt < oldest && oldest <= current {
		return rpctypes.ErrGRPCCompacted
	}
	return nil
}

// checkPermissions checks the request of ctx on the newest state of this node.
func (s *Server) checkPermissions(ctx context.Context) error {
	return toStatus(ctx, s.data.Newest().Store.Check(ctx))
}

// leaderPoll is how often catchUp looks whether the leader is still there. The channel of
// Config.Leader closes several election timeouts later, when etcdctl has given up.
const leaderPoll = 100 * time.Millisecond

// catchUp is a fence as long as there is a leader. Without one, the local state is the best
// there is.
func (s *Server) catchUp(ctx context.Context) error {
	if _, ok := s.cfg.Leader(); !ok {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	var fencing sync.WaitGroup
	defer fencing.Wait()
	defer cancel()
	done := make(chan error, 1)
	fencing.Go(func() { done <- s.fence(ctx) })
	poll := time.NewTicker(leaderPoll)
	defer poll.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-poll.C:
			if _, ok := s.cfg.Leader(); !ok {
				return nil
			}
		}
	}
}

// recheckAuth makes sure that the caller has its permissions in the state that handler works
// on. That state may be much newer than the one that withAuth saw: a node that lags
// catches up while it answers.
//
//	the request        is checked
//	is about keys      by the store, on the state that it reads or changes
//	changes the store  by the store, on the state that it changes
//	has side effects   after a fence, before the handler
//	any other          after the handler; a refusal replaces the answer
//
// The last case is the default, so a new method is covered unless its row says otherwise.
func (s *Server) recheckAuth(m *method, handler grpc.UnaryHandler) grpc.UnaryHandler {
	if m.perms.needs == nil || m.perms.checkedByStore {
		return handler
	}
	return func(ctx context.Context, req any) (any, error) {
		switch {
		case m.changes != nothing && !m.reads.has(req):
			return handler(ctx, req)
		case m.sideEffects:
			if err := s.catchUp(ctx); err != nil {
				return nil, err
			}
			if err := s.checkPermissions(ctx); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}
		resp, err := handler(ctx, req)
		if refusal := s.checkPermissions(ctx); refusal != nil {
			return nil, refusal
		}
		return resp, err
	}
}

// Clients can cause some log lines thousands of times a second. These must not fill the
// log, and with it the disk. So there is a limit of lines a second for refused
// requests, for invalid tokens, and for slow requests.
const (
	refusalLines = 1
	slowLines    = 10
)

// logLimiter rate-limits one kind of log line.
type logLimiter struct {
	mu    sync.Mutex
	start time.Time // mu; start of the current interval
	lines int       // mu; in that interval
}

// allow reports whether a line may be logged now, given a limit of lines per interval.
func (l *logLimiter) allow(limit int, interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.start) >= interval {
		l.start, l.lines = time.Now(), 0
	}
	l.lines++
	return l.lines <= limit
}

// logRefused logs the caller if err is an authorization failure. asked is the context that
// authorize returned.
func (s *Server) logRefused(ctx, asked context.Context, m *method, err error) {
	if err == nil || asked == nil || !isDenial(err) {
		return
	}
	user := ""
	if r := auth.RequestOf(asked); r != nil {
		user = r.User
	}
	if s.refusalLog.allow(refusalLines, time.Second) {
		s.log.WithField("user", user).WithField("remote-addr", addressOf(ctx)).WithField("method", m.name).WithError(err).Warn("refused a request")
	}
}
