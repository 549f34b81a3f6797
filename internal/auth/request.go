package auth

import (
	"context"
	"errors"
)

// Caller is who makes a request.
type Caller struct {
	Known    bool // the caller has a valid token, or a certificate that counts
	User     string
	Revision int64 // the auth revision of the token, or the current one when the caller was identified

	rights *rights // that were found with the token, or nil

	credential uint32 // of a JWT from a login; otherwise 0
}

// Access is a read or a write of a range of keys, in etcd's convention.
type Access struct {
	Key, End []byte
	Write    bool
}

// Level is what a request needs besides rights on its keys.
type Level int

// The levels.
const (
	Anyone   Level = iota
	AnyUser        // a Known caller, even if the store has no such user, unless the token is outdated
	RootRole       // a user with the role root
)

// Request says who the caller is and what the request needs. The zero value is an
// unknown caller of a request that needs nothing.
type Request struct {
	Caller
	Level Level
	Keys  []Access

	ReadsAt int64 // the oldest revision that the request names for a read; 0 if it names none

	// The request also shows the keys of these leases, or of all leases. With LeaseWrite it
	// changes them.
	Leases     []int64
	AllLeases  bool
	LeaseWrite bool

	// The user or the role that the request shows: users may see themselves and the roles
	// they have.
	AboutUser, AboutRole string

	// As in etcd, a read is refused if the token has another auth revision than the store,
	// and a write only if the token's is older.
	Read bool

	TakesSpace bool // it is refused when there is no space left, whoever the caller is

	// Revocable means that the caller may have been identified by a simple token, which
	// expires when its user is deleted or gets a new password.
	Revocable bool

	internal bool

	// Set by Lasting.
	allowedAt int64 // the auth revision at which the request was allowed
	hadUser   bool  // the caller's user existed then
}

// Lasting returns r, which s allows, as the request of a stream. It stays allowed for as
// long as the caller has the same rights, whatever else changes. A user who is deleted and
// added again is a different user. So is root after a new password, because root cannot be
// deleted if its password has leaked.
func (s *State) Lasting(r *Request) *Request {
	if r.internal {
		return r
	}
	_, hadUser := s.User(r.User)
	return &Request{
		Caller: r.Caller, Level: r.Level, Keys: r.Keys, Revocable: r.Revocable,
		allowedAt: s.Revision(), hadUser: hadUser && s.enabled,
	}
}

// Leases lists the keys of one lease, or of all leases, until fn returns false.
type Leases interface {
	EachOf(lease int64, fn func(key string) bool)
	EachLeased(fn func(key string) bool)
}

// Check returns why s refuses a request, or nil if s allows it.
func (s *State) Check(r *Request, leases Leases) error {
	if !s.enabled || r != nil && r.internal {
		return nil
	}
	if r == nil { // authentication was turned on after the request arrived
		return ErrOldRevision
	}
	if r.Revocable && r.Revision < s.Revision() && s.tokenExpired(r.Caller) {
		return ErrOldRevision
	}
	if r.hadUser {
		if u, ok := s.User(r.User); !ok || u.added > r.allowedAt || u.Name == Root && u.since > r.allowedAt {
			return ErrPermissionDenied
		}
	}
	if err := s.checkLevel(r); err != nil {
		return err
	}
	if err := s.checkLeases(r, leases); err != nil {
		return err
	}
	for _, a := range r.Keys {
		if err := s.checkAccess(r, a); err != nil {
			return err
		}
	}
	if r.Read && r.Revision != 0 && r.Revision != s.Revision() {
		return ErrOldRevision
	}
	return nil
}

// tokenExpired reports whether the simple tokens that c had at its revision have expired.
func (s *State) tokenExpired(c Caller) bool {
	u, ok := s.User(c.User)
	return !ok || c.Revision < u.since || c.Revision < s.ended
}

func (s *State) checkLevel(r *Request) error {
	switch r.Level {
	case AnyUser:
		if !r.Known {
			return ErrUserEmpty
		}
		// A JWT outlives its user and its password. A certificate has the current revision.
		if r.Revision != 0 && r.Revision < s.Revision() && r.allowedAt == 0 {
			if u, ok := s.User(r.User); !ok || r.Revision < u.since {
				return ErrOldRevision
			}
		}
	case RootRole:
		err := s.checkRoot(r.Caller)
		if err != nil && !errors.Is(err, ErrOldRevision) && (r.AboutUser != "" && r.AboutUser == r.User || r.AboutRole != "" && s.HasRole(r.User, r.AboutRole)) {
			return nil
		}
		return err
	}
	return nil
}

func (s *State) checkRoot(c Caller) error {
	if c.User == "" {
		return ErrUserEmpty
	}
	u, ok := s.User(c.User)
	switch {
	case !ok:
		return ErrUserNotFound
	case c.Revision < u.since: // a JWT for an earlier password, or an earlier user of this name
		return ErrOldRevision
	case !u.root:
		return ErrPermissionDenied
	}
	return nil
}

func (s *State) checkAccess(r *Request, a Access) error {
	switch {
	case r.Revision == 0:
		return ErrUserEmpty
	case r.Revision < s.Revision() && r.allowedAt == 0:
		return ErrOldRevision
	}
	if rights := s.callerRights(r.Caller); rights == nil || !rights.root && !rights.allow(a) {
		return ErrPermissionDenied
	}
	return nil
}

// callerRights returns the rights of a caller, or nil if there is no such user. Those that
// were found with the token save a search, unless users or roles have changed since.
func (s *State) callerRights(c Caller) *rights {
	if c.rights != nil && c.rights.epoch == s.epoch {
		return c.rights
	}
	u, ok := s.User(c.User)
	if !ok {
		return nil
	}
	return s.rightsOf(u)
}

// checkLeases does not go through the keys for root: there may be many.
func (s *State) checkLeases(r *Request, leases Leases) error {
	if len(r.Leases) == 0 && !r.AllLeases || s.checkRoot(r.Caller) == nil {
		return nil
	}
	var err error
	check := func(key string) bool {
		err = s.checkAccess(r, Access{Key: []byte(key), Write: r.LeaseWrite})
		return err == nil
	}
	if r.AllLeases {
		leases.EachLeased(check)
		return err
	}
	for _, id := range r.Leases {
		if leases.EachOf(id, check); err != nil {
			return err
		}
	}
	return nil
}

type requestKey struct{}

// asked is a context that carries a request. Both take one allocation, with the range
// that most requests are for.
type asked struct {
	context.Context
	Request
	key [1]Access
}

// Value implements context.Context.
func (a *asked) Value(key any) any {
	if key == (requestKey{}) {
		return &a.Request
	}
	return a.Context.Value(key)
}

// Ask is WithRequest for a new request of c, which the caller of Ask completes.
func Ask(ctx context.Context, c Caller) (context.Context, *Request) {
	a := &asked{Context: ctx, Request: Request{Caller: c}}
	a.Keys = a.key[:0]
	return a, &a.Request
}

// WithRequest returns a context that carries r. The code that reads or changes data
// checks r on the same state that it works on.
func WithRequest(ctx context.Context, r *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// RequestOf returns the request that ctx carries, or nil.
func RequestOf(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

// UserOf returns the caller's name. It is empty while authentication is off, and for a
// caller without a name.
func UserOf(ctx context.Context) string {
	if r := RequestOf(ctx); r != nil {
		return r.User
	}
	return ""
}

var internal = &Request{internal: true}

// Internal returns a context for the server's own work, which needs no rights.
func Internal(ctx context.Context) context.Context { return WithRequest(ctx, internal) }

// IsInternal reports whether ctx is from Internal.
func IsInternal(ctx context.Context) bool { return RequestOf(ctx) == internal }
