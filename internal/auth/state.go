// Package auth holds users, roles and their rights, as etcd does.
//
//	records of the log ─▶ State ─ Check ─▶ may this request be answered?
//	         ▲              │
//	         └── AddUser, DeleteRole … return the records of a change
//
// A published [State] never changes, and it depends on nothing but the log's records:
// every instance and node has the same one. [Tokens] and, for JWTs, [Signer] tell who
// the caller is. [Passwords] compares passwords, which is slow on purpose.
package auth

import (
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/cowtree"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// Root is the name of the role that may do everything, and of the user that must have
// this role before authentication can be turned on.
const Root = "root"

// State is the users and roles, and whether authentication is on. A copy of the struct
// is a snapshot.
type State struct {
	enabled  bool
	revision int64 // 0 until the first change: see Revision
	ended    int64 // revision of the newest AuthDisable: older tokens are void

	users cowtree.Tree[*User]
	roles cowtree.Tree[*Role]

	switched int64 // seq of the record that turned authentication on or off; 0 if none
	deleted  int64 // seq of the newest record if it is a deletion, which is kept for its revision
	epoch    *epoch
}

// epoch identifies one version of the roles. The revision does not: a batch that was
// never appended had the same one.
type epoch struct{ _ byte }

// User is a user. Nothing of it changes but the cached rights.
type User struct {
	Name       string
	Password   []byte // bcrypt's hash; if it is empty, the user cannot log in
	Roles      []string
	NoPassword bool

	since  int64 // the auth revision at which the password was set
	added  int64 // the auth revision of the first record of this user that was applied
	seq    int64 // of its record
	root   bool
	rights atomic.Pointer[rights]
}

// Role is a role.
type Role struct {
	Name        string
	Permissions []*authpb.Permission // sorted by key; read-only

	seq int64
}

// Key implements cowtree.Item.
func (u *User) Key() string { return u.Name }

// Weight implements cowtree.Item.
func (u *User) Weight() cowtree.Weight { return cowtree.Weight{Count: 1} }

// Key implements cowtree.Item.
func (r *Role) Key() string { return r.Name }

// Weight implements cowtree.Item.
func (r *Role) Weight() cowtree.Weight { return cowtree.Weight{Count: 1} }

// Enabled reports whether authentication is on.
func (s *State) Enabled() bool { return s.enabled }

// IfEnabled returns a copy of s with authentication on.
func (s *State) IfEnabled() *State {
	on := *s
	on.enabled = true
	return &on
}

// Revision returns etcd's auth revision, which begins at 1 and grows by one with each
// change.
func (s *State) Revision() int64 { return max(s.revision, 1) }

// User returns a user.
func (s *State) User(name string) (*User, bool) { return s.users.Get(name) }

// Role returns a role.
func (s *State) Role(name string) (*Role, bool) { return s.roles.Get(name) }

// Users returns the names of all users, in byte order.
func (s *State) Users() []string {
	names := make([]string, 0, s.users.Len())
	s.users.Ascend("", func(u *User) bool {
		names = append(names, u.Name)
		return true
	})
	return names
}

// Roles returns the names of all roles, in byte order.
func (s *State) Roles() []string {
	names := make([]string, 0, s.roles.Len())
	s.roles.Ascend("", func(r *Role) bool {
		names = append(names, r.Name)
		return true
	})
	return names
}

// Apply adds a record to s, and calls retire with the seqs of the records that no
// longer have an effect. The newest change always has one: it holds the revision.
func (s *State) Apply(r *eventlog.Record, retire func(seq int64)) error {
	if r.Kind == eventlog.KindLogin { // State keeps nothing of it; Tokens does
		retire(r.Seq)
		return nil
	}
	if r.Version < s.Revision() {
		return fmt.Errorf("%w: record %d has auth revision %d after %d", eventlog.ErrCorrupt, r.Seq, r.Version, s.Revision())
	}
	s.revision = r.Version
	s.epoch = new(epoch)
	if s.deleted != 0 {
		retire(s.deleted)
		s.deleted = 0
	}
	switch r.Kind {
	case eventlog.KindAuthEnable, eventlog.KindAuthDisable:
		if s.switched != 0 {
			retire(s.switched)
		}
		s.switched = r.Seq
		if s.enabled = r.Kind == eventlog.KindAuthEnable; !s.enabled {
			s.ended = r.Version
		}
	case eventlog.KindUserSet:
		u, err := decodeUser(r)
		if err != nil {
			return err
		}
		u.added = r.Version
		if old, ok := s.User(u.Name); ok {
			u.added = old.added
		}
		s.dropUser(u.Name, retire)
		s.users.Set(u)
	case eventlog.KindRoleSet:
		role, err := decodeRole(r)
		if err != nil {
			return err
		}
		s.dropRole(role.Name, retire)
		s.roles.Set(role)
	case eventlog.KindUserDelete:
		s.dropUser(string(r.Key), retire)
		s.deleted = r.Seq
	case eventlog.KindRoleDelete:
		s.dropRole(string(r.Key), retire)
		s.deleted = r.Seq
	default:
		return fmt.Errorf("%w: record %d of kind %v does not belong to users and roles", eventlog.ErrCorrupt, r.Seq, r.Kind)
	}
	return nil
}

// dropUser removes a user, if it exists. The tree can be changed afterwards.
func (s *State) dropUser(name string, retire func(int64)) {
	s.users = s.users.Edit()
	if u, ok := s.users.Get(name); ok {
		retire(u.seq)
		s.users.Delete(name)
	}
}

func (s *State) dropRole(name string, retire func(int64)) {
	s.roles = s.roles.Edit()
	if r, ok := s.roles.Get(name); ok {
		retire(r.seq)
		s.roles.Delete(name)
	}
}

// record returns the record that sets u. since is the auth revision at which the
// password was set.
func (u *User) record(revision, since int64) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindUserSet, Key: encode(u.message()), Version: revision, CreateRevision: since}
}

func (u *User) message() *authpb.User {
	return &authpb.User{
		Name: []byte(u.Name), Password: u.Password, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword},
	}
}

func (r *Role) record(revision int64) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindRoleSet, Key: encode(r.message()), Version: revision}
}

func (r *Role) message() *authpb.Role {
	return &authpb.Role{Name: []byte(r.Name), KeyPermission: r.Permissions}
}

// encode cannot fail: the only strings in m are names of roles, which have arrived in
// messages themselves.
func encode(m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		panic("auth: a user or role cannot be encoded: " + err.Error())
	}
	return data
}

func decodeUser(r *eventlog.Record) (*User, error) {
	var m authpb.User
	if err := proto.Unmarshal(r.Key, &m); err != nil || len(m.Name) == 0 {
		return nil, fmt.Errorf("%w: record %d has no user", eventlog.ErrCorrupt, r.Seq)
	}
	return &User{
		Name: string(m.Name), Password: m.Password, Roles: m.Roles, NoPassword: m.Options.GetNoPassword(),
		since: r.CreateRevision, seq: r.Seq, root: slices.Contains(m.Roles, Root),
	}, nil
}

func decodeRole(r *eventlog.Record) (*Role, error) {
	var m authpb.Role
	if err := proto.Unmarshal(r.Key, &m); err != nil || len(m.Name) == 0 {
		return nil, fmt.Errorf("%w: record %d has no role", eventlog.ErrCorrupt, r.Seq)
	}
	return &Role{Name: string(m.Name), Permissions: m.KeyPermission, seq: r.Seq}, nil
}
