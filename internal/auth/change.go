package auth

import (
	"bytes"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Each method below returns the records that make a change durable, or none if nothing
// changes. It checks what etcd checks, in etcd's order. The caller's right to make the
// change is checked before.

// maxName is the longest name in bytes: etcd's storage takes no longer key.
const maxName = 32768

// Enable turns authentication on.
func (s *State) Enable() ([]eventlog.Record, error) {
	if s.enabled {
		return nil, nil
	}
	root, ok := s.User(Root)
	switch {
	case !ok:
		return nil, ErrNoRootUser
	case !root.root:
		return nil, ErrNoRootRole
	}
	return []eventlog.Record{{Kind: eventlog.KindAuthEnable, Version: s.Revision()}}, nil
}

// Disable turns authentication off, and ends all tokens.
func (s *State) Disable() ([]eventlog.Record, error) {
	if !s.enabled {
		return nil, nil
	}
	return []eventlog.Record{{Kind: eventlog.KindAuthDisable, Version: s.next()}}, nil
}

func (s *State) next() int64 { return s.Revision() + 1 }

// AddUser adds a user. password is the hash of the user's password.
func (s *State) AddUser(name string, password []byte, noPassword bool) ([]eventlog.Record, error) {
	_, taken := s.User(name)
	switch {
	case name == "":
		return nil, ErrUserEmpty
	case len(name) > maxName:
		return nil, ErrNameTooLong
	case taken:
		return nil, ErrUserExists
	case noPassword:
		password = nil
	}
	u := &User{Name: name, Password: password, NoPassword: noPassword}
	return []eventlog.Record{u.record(s.next(), s.next())}, nil
}

// DeleteUser deletes a user.
func (s *State) DeleteUser(name string) ([]eventlog.Record, error) {
	if s.enabled && name == Root {
		return nil, ErrInvalidManagement
	}
	if _, ok := s.User(name); !ok {
		return nil, ErrUserNotFound
	}
	return []eventlog.Record{{Kind: eventlog.KindUserDelete, Key: []byte(name), Version: s.next()}}, nil
}

// SetPassword changes a user's password, of which it gets the hash, and ends the user's
// tokens. A user without a password keeps none.
func (s *State) SetPassword(name string, password []byte) ([]eventlog.Record, error) {
	u, ok := s.User(name)
	if !ok {
		return nil, ErrUserNotFound
	}
	if u.NoPassword {
		password = nil
	}
	changed := &User{Name: name, Password: password, Roles: u.Roles, NoPassword: u.NoPassword}
	return []eventlog.Record{changed.record(s.next(), s.next())}, nil
}

// GrantRole gives a user a role.
func (s *State) GrantRole(user, role string) ([]eventlog.Record, error) {
	u, ok := s.User(user)
	if !ok {
		return nil, ErrUserNotFound
	}
	if _, ok := s.Role(role); !ok && role != Root {
		return nil, ErrRoleNotFound
	}
	at, held := slices.BinarySearch(u.Roles, role)
	if held {
		return nil, nil
	}
	return []eventlog.Record{s.withRoles(u, slices.Insert(slices.Clone(u.Roles), at, role))}, nil
}

// RevokeRole takes a role from a user.
func (s *State) RevokeRole(user, role string) ([]eventlog.Record, error) {
	if s.enabled && user == Root && role == Root {
		return nil, ErrInvalidManagement
	}
	u, ok := s.User(user)
	if !ok {
		return nil, ErrUserNotFound
	}
	if !slices.Contains(u.Roles, role) {
		return nil, ErrRoleNotGranted
	}
	return []eventlog.Record{s.without(u, role)}, nil
}

func (s *State) withRoles(u *User, roles []string) eventlog.Record {
	changed := &User{Name: u.Name, Password: u.Password, Roles: roles, NoPassword: u.NoPassword}
	return changed.record(s.next(), u.since)
}

func (s *State) without(u *User, role string) eventlog.Record {
	return s.withRoles(u, slices.DeleteFunc(slices.Clone(u.Roles), func(held string) bool { return held == role }))
}

// AddRole adds a role.
func (s *State) AddRole(name string) ([]eventlog.Record, error) {
	_, taken := s.Role(name)
	switch {
	case name == "":
		return nil, ErrRoleEmpty
	case len(name) > maxName:
		return nil, ErrNameTooLong
	case taken:
		return nil, ErrRoleExists
	}
	return []eventlog.Record{(&Role{Name: name}).record(s.next())}, nil
}

// DeleteRole deletes a role and takes it from all users.
func (s *State) DeleteRole(name string) ([]eventlog.Record, error) {
	if s.enabled && name == Root {
		return nil, ErrInvalidManagement
	}
	if _, ok := s.Role(name); !ok {
		return nil, ErrRoleNotFound
	}
	records := []eventlog.Record{{Kind: eventlog.KindRoleDelete, Key: []byte(name), Version: s.next()}}
	s.users.Ascend("", func(u *User) bool {
		if slices.Contains(u.Roles, name) {
			records = append(records, s.without(u, name))
		}
		return true
	})
	return records, nil
}

// GrantPermission gives a role a right on a range, in place of the role's right on
// exactly that range. (etcd may keep both, and then lowering a right changes nothing.)
func (s *State) GrantPermission(name string, p *authpb.Permission) ([]eventlog.Record, error) {
	switch {
	case p == nil:
		return nil, ErrPermissionNotGiven
	case len(p.Key) == 0, isEmpty(p.Key, p.RangeEnd):
		return nil, ErrInvalidManagement
	}
	role, ok := s.Role(name)
	if !ok {
		return nil, ErrRoleNotFound
	}
	all := role.except(p.Key, p.RangeEnd)
	at := slices.IndexFunc(all, func(q *authpb.Permission) bool { return bytes.Compare(q.Key, p.Key) > 0 })
	if at < 0 {
		at = len(all)
	}
	given := &authpb.Permission{PermType: p.PermType, Key: p.Key, RangeEnd: p.RangeEnd}
	return []eventlog.Record{(&Role{Name: name, Permissions: slices.Insert(all, at, given)}).record(s.next())}, nil
}

// RevokePermission takes the right on a range from a role.
func (s *State) RevokePermission(name string, key, end []byte) ([]eventlog.Record, error) {
	role, ok := s.Role(name)
	if !ok {
		return nil, ErrRoleNotFound
	}
	rest := role.except(key, end)
	if len(rest) == len(role.Permissions) {
		return nil, ErrPermissionNotGranted
	}
	return []eventlog.Record{(&Role{Name: name, Permissions: rest}).record(s.next())}, nil
}

// except returns a copy of the role's permissions, without those on exactly this range.
func (r *Role) except(key, end []byte) []*authpb.Permission {
	return slices.DeleteFunc(slices.Clone(r.Permissions), func(p *authpb.Permission) bool {
		return bytes.Equal(p.Key, key) && bytes.Equal(p.RangeEnd, end)
	})
}

func isOpen(end []byte) bool { return len(end) == 1 && end[0] == 0 }
