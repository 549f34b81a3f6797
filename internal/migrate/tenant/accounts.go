package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/base/advice"
)

// role is a role other than root.
type role struct {
	name        string
	permissions []*authpb.Permission
	tenant      *Tenant // nil for other kinds of role
}

// roles returns the server's roles, by name.
func (s Server) roles(ctx context.Context) (all []role, err error) {
	list, err := s.RoleList(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range list.Roles {
		switch has, err := s.RoleGet(ctx, name); {
		case name == auth.Root, errors.Is(err, rpctypes.ErrRoleNotFound):
		case err != nil:
			return all, err
		default:
			all = append(all, role{name, has.Perm, parse(name, has.Perm)})
		}
	}
	return all, nil
}

// List returns all tenants by name, and the roles that were created as tenants, but have since got other permissions.
func (s Server) List(ctx context.Context) (tenants []*Tenant, altered []string, err error) {
	isPrefixMark := func(p *authpb.Permission) bool {
		mark, _, ok := rolemark.Parse(p)
		return ok && mark == markPrefix
	}
	roles, err := s.roles(ctx)
	for _, r := range roles {
		if r.tenant != nil {
			tenants = append(tenants, r.tenant)
		} else if slices.ContainsFunc(r.permissions, isPrefixMark) {
			altered = append(altered, r.name)
		}
	}
	return tenants, altered, err
}

// overlaps reports whether the range of a permission includes keys of t.
func (t *Tenant) overlaps(key, end string) bool {
	if end == "" {
		return strings.HasPrefix(key, t.Prefix)
	}
	return key < t.end() && (end == "\x00" || t.Prefix < end)
}

// OtherRoles returns a tenant's prefix, and the other roles, except root, with any access to it.
func (s Server) OtherRoles(ctx context.Context, tenant string) (prefix string, roles []string, err error) {
	t, err := s.get(ctx, tenant)
	if err != nil {
		return "", nil, err
	}
	reaches := func(p *authpb.Permission) bool { return t.overlaps(string(p.Key), string(p.RangeEnd)) }
	all, err := s.roles(ctx)
	for _, r := range all {
		if r.name != t.Name && slices.ContainsFunc(r.permissions, reaches) {
			roles = append(roles, r.name)
		}
	}
	return t.Prefix, roles, err
}

// checkAlone fails if another tenant shares keys with t or, with writers, if any other role
// may write them.
func (s Server) checkAlone(ctx context.Context, t *Tenant, writers bool) error {
	roles, err := s.roles(ctx)
	for _, r := range slices.DeleteFunc(roles, func(r role) bool { return r.name == t.Name }) {
		if other := r.tenant; other != nil && t.overlaps(other.Prefix, other.end()) {
			err := fmt.Errorf("the prefix %s overlaps the prefix %s of tenant %s at %s", t.Prefix, other.Prefix, r.name, s)
			if other.mark(markPrefix) == "" { // made by hand, perhaps for administrators
				err = advice.Hint(err, ": if the role %s is not a tenant, revoke or narrow its permission", r.name)
			}
			return err
		}
		for _, p := range r.permissions {
			if writers && p.PermType != authpb.Permission_READ && t.overlaps(string(p.Key), string(p.RangeEnd)) {
				return fmt.Errorf("the role %s at %s may also write keys under %s, through its permission on %q: "+
					"revoke or narrow that permission", r.name, s, t.Prefix, p.Key)
			}
		}
	}
	return err
}

// rolesOf returns the roles of those users that exist.
func (s Server) rolesOf(ctx context.Context, users []string) (map[string][]string, error) {
	roles := map[string][]string{}
	for _, user := range users {
		switch has, err := s.UserGet(ctx, user); {
		case err == nil:
			roles[user] = has.Roles
		case !errors.Is(err, rpctypes.ErrUserNotFound):
			return nil, err
		}
	}
	return roles, nil
}

// users returns the roles of each user that holds the role name.
func (s Server) users(ctx context.Context, name string) (map[string][]string, error) {
	all, err := s.UserList(ctx)
	if err != nil {
		return nil, err
	}
	holders, err := s.rolesOf(ctx, all.Users)
	maps.DeleteFunc(holders, func(_ string, roles []string) bool { return !slices.Contains(roles, name) })
	return holders, err
}

// checkStoppable fails unless lowering the access of t stops all its writes.
func (s Server) checkStoppable(ctx context.Context, t *Tenant) error {
	status, err := s.AuthStatus(ctx)
	if err != nil {
		return err
	}
	if !status.Enabled {
		return fmt.Errorf("authentication is off at %s, so nothing can stop the tenant's writes: turn it on first", s)
	}
	users, err := s.users(ctx, t.Name)
	if err != nil {
		return err
	}
	for user, roles := range users {
		if slices.Contains(roles, auth.Root) {
			return fmt.Errorf("the user %s at %s has the role root, so nothing can stop its writes: revoke that role, or the role %s", user, s, t.Name)
		}
	}
	return s.checkAlone(ctx, t, true)
}

// checkUsers fails if one of the users exists and belongs to somebody else.
func (s Server) checkUsers(ctx context.Context, role string, users []string) error {
	roles, err := s.rolesOf(ctx, users)
	for _, user := range users {
		if has := roles[user]; len(has) > 0 && !slices.Contains(has, role) {
			return fmt.Errorf("the user %s exists at %s with other roles (%s), and would get the tenant's keys", user, s, strings.Join(has, ", "))
		}
	}
	return err
}

// checkHolders fails if anybody except these users holds the role.
func (s Server) checkHolders(ctx context.Context, role string, users []string) error {
	holders, err := s.users(ctx, role)
	for user := range holders {
		if !slices.Contains(users, user) {
			return fmt.Errorf("the user %s already holds a role %s at %s, and would get the tenant's keys: revoke that role first", user, role, s)
		}
	}
	return err
}

// addUsers gives users a role. Those that are missing are added without a password.
func (s Server) addUsers(ctx context.Context, role string, users []string) error {
	if err := s.checkUsers(ctx, role, users); err != nil {
		return err
	}
	for _, user := range users {
		_, err := s.UserAddWithOptions(ctx, user, "", &clientv3.UserAddOptions{NoPassword: true})
		if err != nil && !errors.Is(err, rpctypes.ErrUserAlreadyExist) {
			return err
		}
		if _, err := s.UserGrantRole(ctx, user, role); err != nil {
			return err
		}
	}
	return nil
}
