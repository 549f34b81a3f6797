package auth

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Load returns the state of an etcd that stores these messages. It sorts the roles'
// permissions in place.
func Load(enabled bool, revision int64, users []*authpb.User, roles []*authpb.Role) (State, error) {
	var s State
	if revision < 0 || revision > maxRevision {
		return s, fmt.Errorf("the auth revision is %d", revision)
	}
	revision = max(revision, 1)
	var records []eventlog.Record
	for _, u := range users {
		roles := slices.Compact(slices.Sorted(slices.Values(u.Roles)))
		loaded := User{Name: string(u.Name), Password: u.Password, Roles: roles, NoPassword: u.Options.GetNoPassword()}
		records = append(records, loaded.record(revision, revision))
	}
	for _, r := range roles {
		slices.SortStableFunc(r.KeyPermission, func(a, b *authpb.Permission) int { return bytes.Compare(a.Key, b.Key) })
		records = append(records, (&Role{Name: string(r.Name), Permissions: r.KeyPermission}).record(revision))
	}
	records = append(records, switchRecord(enabled, revision))
	for i := range records {
		if err := s.Apply(&records[i], func(int64) {}); err != nil {
			return State{}, err
		}
	}
	return s, nil
}

// maxRevision leaves room for later changes.
const maxRevision = 1 << 62

// Messages returns the users and roles as etcd stores them, sorted by name.
func (s *State) Messages() (users []*authpb.User, roles []*authpb.Role) {
	s.users.Ascend("", func(u *User) bool {
		users = append(users, u.message())
		return true
	})
	s.roles.Ascend("", func(r *Role) bool {
		roles = append(roles, r.message())
		return true
	})
	return users, roles
}

// Records returns the records that turn an empty log into s, always the same ones: none
// if nothing was ever changed. They include no logins.
func (s *State) Records() []eventlog.Record {
	revision := s.Revision()
	if revision == 1 && !s.enabled && s.users.Len() == 0 && s.roles.Len() == 0 {
		return nil
	}
	records := make([]eventlog.Record, 0, s.users.Len()+s.roles.Len()+1)
	s.users.Ascend("", func(u *User) bool {
		records = append(records, u.record(revision, revision))
		return true
	})
	s.roles.Ascend("", func(r *Role) bool {
		records = append(records, r.record(revision))
		return true
	})
	return append(records, switchRecord(s.enabled, revision))
}

func switchRecord(enabled bool, revision int64) eventlog.Record {
	kind := eventlog.KindAuthDisable
	if enabled {
		kind = eventlog.KindAuthEnable
	}
	return eventlog.Record{Kind: kind, Version: revision}
}

// Accounts returns the number of users and of roles.
func (s *State) Accounts() (users, roles int) { return s.users.Len(), s.roles.Len() }
