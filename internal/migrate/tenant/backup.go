package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// backup is a tenant's keys and leases, with its role and users.
type backup struct {
	*remote.Source
	accounts auth.State
}

// State implements snapshot.Source.
func (b backup) State() mvcc.State {
	state := b.Source.State()
	state.Auth = b.accounts
	return state
}

// Backup returns a tenant's data at one revision, while the tenant continues to write.
func (s Server) Backup(ctx context.Context, name string, aside snapshot.Aside) (snapshot.Source, error) {
	l, err := s.lock(ctx, name, true)
	if err != nil {
		return nil, err
	}
	defer l.unlock()
	t, err := s.get(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(t.allow(leaving), s.checkAlone(ctx, t, false)); err != nil {
		return nil, err
	}
	return s.read(ctx, t, aside)
}

func (s Server) read(ctx context.Context, t *Tenant, aside snapshot.Aside) (snapshot.Source, error) {
	holders, err := s.users(ctx, t.Name)
	if err != nil {
		return nil, err
	}
	var users []*authpb.User
	for _, user := range slices.Sorted(maps.Keys(holders)) {
		users = append(users, &authpb.User{Name: []byte(user), Roles: []string{t.Name}, Options: &authpb.UserAddOptions{NoPassword: true}})
	}
	permissions := []*authpb.Permission{{PermType: authpb.Permission_READWRITE, Key: []byte(t.Prefix), RangeEnd: []byte(t.end())}}
	if due := t.due(); due != readWrite { // the copy is disabled like the original
		permissions[0].PermType = authpb.Permission_READ
		if due == noAccess {
			permissions = nil
		}
		permissions = append(permissions, &authpb.Permission{Key: []byte(rolemark.Key(markPrefix, t.Prefix))})
	}
	if t.Quota > 0 {
		permissions = append(permissions, &authpb.Permission{Key: []byte(rolemark.Key(rolemark.Quota, strconv.FormatInt(t.Quota, 10)))})
	}
	accounts, err := auth.Load(false, 1, users, []*authpb.Role{{Name: []byte(t.Name), KeyPermission: permissions}})
	if err != nil {
		return nil, err
	}
	keys, err := remote.OpenPrefix(ctx, s.Client, t.Prefix, aside, nil)
	if err != nil {
		return nil, err
	}
	return backup{keys, accounts}, nil
}

// find returns a tenant of a snapshot, and its users.
func find(state mvcc.State, name string) (t *Tenant, users []string, err error) {
	var others []*Tenant
	var names []string
	for _, has := range state.Auth.Roles() {
		role, _ := state.Auth.Role(has)
		if parsed := parse(has, role.Permissions); has == name {
			t = parsed
		} else if parsed != nil {
			others, names = append(others, parsed), append(names, has)
		}
	}
	if t == nil {
		return nil, nil, fmt.Errorf("the backup has no tenant %s; its tenants are %v", name, names)
	}
	if t.allow(leaving) != nil {
		return nil, nil, fmt.Errorf("the backup was taken while tenant %s was in the state %q: use another one", name, t.State())
	}
	for _, other := range others {
		if other.Prefix < t.end() && t.Prefix < other.end() {
			return nil, nil, fmt.Errorf("in the backup, the prefix %s overlaps the prefix %s of tenant %s", t.Prefix, other.Prefix, other.Name)
		}
	}
	return t, slices.DeleteFunc(state.Auth.Users(), func(user string) bool { return !state.Auth.HasRole(user, name) }), nil
}
