package tenant

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// retiredPrefix is followed by the name of a deleted tenant's user. The certificates with that name are still valid.
const retiredPrefix = rolemark.Reserved + "deleted-users/"

// retireNames records the users of a tenant that is about to be deleted.
func (l *locked) retireNames(ctx context.Context, t *Tenant) error {
	users, err := l.users(ctx, t.Name)
	if err != nil {
		return err
	}
	for user := range users {
		// Deleting a tenant must work on a full server, because it frees the space.
		if err := l.do(ctx, clientv3.OpPut(retiredPrefix+user, t.Name)); err != nil && !errors.Is(err, rpctypes.ErrNoSpace) {
			return err
		}
	}
	return nil
}

// checkNameUnused keeps the certificates of a deleted tenant from opening a new one.
func (s Server) checkNameUnused(ctx context.Context, user string, force bool) error {
	found, err := s.Get(ctx, retiredPrefix+user)
	if err != nil || force || len(found.Kvs) == 0 {
		return err
	}
	return fmt.Errorf("the deleted tenant %s had a user %s, whose certificates would give access to the new tenant: "+
		"choose another name, or add --force if those certificates may have that access", found.Kvs[0].Value, user)
}
