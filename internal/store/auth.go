package store

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// The store checks a request's rights on the state that the request reads, or is
// evaluated on. So no change of a user or role can come in between. The context says
// what a request needs: see auth.WithRequest.

// check fails if the caller has no right to make the request.
func (st *state) check(ctx context.Context) error {
	if !st.auth.Enabled() {
		return nil
	}
	return st.auth.Check(auth.RequestOf(ctx), st)
}

// check is state.check for a write. If there is no space left, a refused write is told
// that, as in etcd.
func (ev *evaluation) check(ctx context.Context) error {
	if !ev.state.auth.Enabled() {
		return nil
	}
	err := ev.state.check(ctx)
	r := auth.RequestOf(ctx)
	if r != nil {
		ev.user = r.User
	}
	if err != nil && r != nil && r.TakesSpace && (ev.quota.full || ev.state.alarmRaised(int32(pb.AlarmType_NOSPACE))) {
		return ErrNoSpace
	}
	return err
}

// EachOf implements auth.Leases.
func (st *state) EachOf(lease int64, fn func(key string) bool) {
	of := string(leaseKeyOf(lease))
	st.attached.Ascend(of, func(a attachment) bool {
		return strings.HasPrefix(string(a), of) && fn(a.key())
	})
}

// EachLeased implements auth.Leases.
func (st *state) EachLeased(fn func(key string) bool) {
	st.attached.Ascend("", func(a attachment) bool { return fn(a.key()) })
}

// Auth returns the current users and roles.
func (s *Store) Auth() *auth.State { return &s.current().auth }

// Check fails if the caller has no right to make the request in ctx. It is for requests
// that need nothing else from the store.
func (s *Store) Check(ctx context.Context) error { return s.current().check(ctx) }

// AuthChanged is the result of a change of users and roles.
type AuthChanged struct {
	Revision int64             // of the keys; the change does not move it
	Position eventlog.Position // of the change in the log
}

// ChangeAuth makes the records durable that change returns for the current state. It
// may call change several times. change must not change anything itself.
func (s *Store) ChangeAuth(ctx context.Context, change func(*auth.State) ([]eventlog.Record, error)) (AuthChanged, error) {
	return submitFor(ctx, s, 0, func(ev *evaluation) (AuthChanged, error) {
		records, err := change(&ev.state.auth)
		if err != nil {
			return AuthChanged{}, err
		}
		for _, r := range records {
			if r.Kind == eventlog.KindLogin { // for instances that apply it late
				r.TTL = ev.time
			}
			ev.emit(r)
		}
		return AuthChanged{ev.state.revision, ev.base + 1}, nil
	})
}

// UseToken returns the caller with a simple token. If this store has not seen the token's
// login yet, UseToken waits for it, at most until ctx ends or RequestTimeout passes.
func (s *Store) UseToken(ctx context.Context, token string) (c auth.Caller, ok bool) {
	if c, ok := s.tokens.UseAgain(s.Auth(), token); ok {
		return c, true
	}
	_, position, ok := auth.ParseToken(token)
	if !ok {
		return auth.Caller{}, false
	}
	if position > s.current().position && s.waitApplied(ctx, position, 0, &s.timeout) != nil {
		return auth.Caller{}, false
	}
	return s.tokens.Use(s.Auth(), token)
}
