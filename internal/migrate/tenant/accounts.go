package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/format/rolemark"
	"github.com/keelson-io/keelson/pkg/auth"
)

// eachRole calls fn with the permissions of every role except root.
func (s Server) eachRole(ctx context.Context, fn func(name string, permissions []*authpb.Permission) error) error {
	all, err := s.RoleList(ctx)
	if err != nil {
		return err
	}
	for _, name := range all.Roles {
		role, err := s.RoleGet(ctx, name)
		if name == auth.Root || errors.Is(err, rpctypes.ErrRoleNotFound) {
			continue
		}
		if err == nil {
			err = fn(name, role.Perm)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// List returns all tenants, by name.
func (s Server) List(ctx context.Context) (all []*Tenant, err error) {
	err = s.eachRole(ctx, func(name string, permissions []*authpb.Permission) error {
		if t := parse(name, permissions); t != nil {
			all = append(all, t)
		}
		return nil
	})
	return all, err
}

// Altered returns the roles that were created as tenants, but have since got other permissions.
func (s Server) Altered(ctx context.Context) (names []string, err error) {
	err = s.eachRole(ctx, func(name string, permissions []*authpb.Permission) error {
		marked := slices.ContainsFunc(permissions, func(p *authpb.Permission) bool {
			mark, _, ok := rolemark.Parse(p)
			return ok && mark == markPrefix
		})
		if marked && parse(name, permissions) == nil {
			names = append(names, name)
		}
		return nil
	})
	return names, err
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
	err = s.eachRole(ctx, func(name string, permissions []*authpb.Permission) error {
		if name != t.Name && slices.ContainsFunc(permissions, reaches) {
			roles = append(roles, name)
		}
		return nil
	})
	return t.Prefix, roles, err
}

// checkAlone fails if another tenant shares keys with t or, with writers, if any other role
// may write them.
func (s Server) checkAlone(ctx context.Context, t *Tenant, writers bool) error {
	return s.eachRole(ctx, func(name string, permissions []*authpb.Permission) error {
		if name == t.Name {
			return nil
		}
		if other := parse(name, permissions); other != nil && t.overlaps(other.Prefix, other.end()) {
			err := fmt.Errorf("the prefix %s overlaps the prefix %s of tenant %s at %s", t.Prefix, other.Prefix, name, s)
			if other.mark(markPrefix) == "" { // made by hand, perhaps for administrators
				err = fmt.Errorf("%w: if the role %s is not a tenant, revoke or narrow its permission", err, name)
			}
			return err
		}
		for _, p := range permissions {
			if writers && p.PermType != authpb.Permission_READ && t.overlaps(string(p.Key), string(p.RangeEnd)) {
				return fmt.Errorf("the role %s at %s may also write keys under %s, through its permission on %q: revoke or narrow that permission", name, s, t.Prefix, p.Key)
			}
		}
		return nil
	})
}

// users returns the roles of each user that holds the role name.
func (s Server) users(ctx context.Context, name string) (map[string][]string, error) {
	all, err := s.UserList(ctx)
	if err != nil {
		return nil, err
	}
	holders := map[string][]string{}
	for _, user := range all.Users {
		switch has, err := s.UserGet(ctx, user); {
		case errors.Is(err, rpctypes.ErrUserNotFound):
		case err != nil:
			return nil, err
		case slices.Contains(has.Roles, name):
			holders[user] = has.Roles
		}
	}
	return holders, nil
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
	for _, user := range users {
		switch has, err := s.UserGet(ctx, user); {
		case errors.Is(err, rpctypes.ErrUserNotFound):
		case err != nil:
			return err
		case len(has.Roles) > 0 && !slices.Contains(has.Roles, role):
			return fmt.Errorf("the user %s exists at %s with other roles (%s), and would get the tenant's keys", user, s, strings.Join(has.Roles, ", "))
		}
	}
	return nil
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
