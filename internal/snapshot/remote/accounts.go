package remote

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// ErrAccounts: the server already has users or roles, which would mix with those of the
// source.
var ErrAccounts = errors.New("the server has users or roles already")

// accounts has the users and roles of a source that are to be written to a server.
type accounts struct {
	pb.AuthClient
	enabled bool
	users   []*authpb.User
	roles   []*authpb.Role
	undo    []func(context.Context) error
}

// newAccounts returns nil if there is nothing to write: the source has no users and roles
// or, with existing, the server has the same ones. Passwords cannot be compared, since a
// server does not show them.
func newAccounts(ctx context.Context, client *clientv3.Client, source *auth.State, existing bool) (*accounts, error) {
	a := &accounts{AuthClient: clientv3.RetryAuthClient(client), enabled: source.Enabled()}
	a.users, a.roles = source.Messages()
	rolemark.DropRevisions(a.roles)
	if len(a.users)+len(a.roles) == 0 {
		return nil, nil
	}
	empty, same, err := a.compare(ctx)
	switch {
	case err != nil:
		return nil, fmt.Errorf("users and roles: %w", err)
	case existing && same:
		return nil, nil
	case !empty:
		return nil, ErrAccounts
	}
	return a, nil
}

// compare reports whether the server has no users and roles, or the same ones.
func (a *accounts) compare(ctx context.Context) (empty, same bool, err error) {
	users, err := a.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return false, false, err
	}
	roles, err := a.RoleList(ctx, &pb.AuthRoleListRequest{})
	if err != nil {
		return false, false, err
	}
	if len(users.Users)+len(roles.Roles) == 0 {
		return true, false, nil
	}
	if !slices.Equal(users.Users, names(a.users)) || !slices.Equal(roles.Roles, names(a.roles)) {
		return false, false, nil
	}
	for _, u := range a.users {
		has, err := a.UserGet(ctx, &pb.AuthUserGetRequest{Name: string(u.Name)})
		if err != nil || !slices.Equal(has.Roles, u.Roles) {
			return false, false, err
		}
	}
	for _, r := range a.roles {
		has, err := a.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: string(r.Name)})
		equal := func(x, y *authpb.Permission) bool { return proto.Equal(x, y) }
		if err != nil || string(r.Name) != auth.Root && !slices.EqualFunc(has.Perm, r.KeyPermission, equal) {
			return false, false, err
		}
	}
	return false, true, nil
}

func names[M interface{ GetName() []byte }](all []M) []string {
	texts := make([]string, len(all))
	for i, m := range all {
		texts[i] = string(m.GetName())
	}
	return texts
}

// write writes the users and roles. If the source has authentication enabled, write
// enables it last. After an error it removes everything that it has written, if the
// server still answers.
func (a *accounts) write(ctx context.Context) error {
	err := a.add(ctx)
	if err == nil && a.enabled {
		_, err = a.AuthEnable(ctx, &pb.AuthEnableRequest{})
	}
	if err == nil {
		return nil
	}
	undoing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	for _, undo := range slices.Backward(a.undo) {
		err = errors.Join(err, undo(undoing))
	}
	return fmt.Errorf("users and roles: %w", err)
}

func (a *accounts) add(ctx context.Context) error {
	for _, r := range a.roles {
		name := string(r.Name)
		if _, err := a.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}); err != nil {
			return fmt.Errorf("role %q: %w", name, err)
		}
		a.undo = append(a.undo, func(ctx context.Context) error {
			_, err := a.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: name})
			return err
		})
		for _, p := range r.KeyPermission {
			if _, err := a.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: p}); err != nil {
				return fmt.Errorf("role %q: %w", name, err)
			}
		}
	}
	for _, u := range a.users {
		if err := a.addUser(ctx, u); err != nil {
			return fmt.Errorf("user %q: %w", u.Name, err)
		}
	}
	return nil
}

// addUser adds a user with a random password, and then sets the stored hash: only a
// password change can set a hash.
func (a *accounts) addUser(ctx context.Context, u *authpb.User) error {
	name, none := string(u.Name), u.Options.GetNoPassword()
	add := &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: none}}
	if !none {
		add.Password = auth.NewSecret()
	}
	if _, err := a.UserAdd(ctx, add); err != nil {
		return err
	}
	a.undo = append(a.undo, func(ctx context.Context) error {
		_, err := a.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: name})
		return err
	})
	if !none {
		hash := base64.StdEncoding.EncodeToString(u.Password)
		if _, err := a.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: name, HashedPassword: hash}); err != nil {
			return err
		}
	}
	for _, role := range u.Roles {
		if _, err := a.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: role}); err != nil {
			return err
		}
	}
	return nil
}
