package tenant

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// CreateOptions are the options of Create.
type CreateOptions struct {
	Prefix string // a missing slash at the end is added; the default is the present one, or /NAME/
	Quota  *int64 // nil keeps the quota; 0 removes it
	Force  bool   // the tenant may take over existing keys, and the name of a deleted tenant's user
}

// Create creates a tenant with one user of the same name, or updates its quota.
func (s Server) Create(ctx context.Context, name string, opt CreateOptions) (*Tenant, error) {
	l, err := s.lock(ctx, name, false)
	if err != nil {
		return nil, err
	}
	defer l.unlock()
	if opt.Prefix != "" {
		opt.Prefix = strings.TrimRight(opt.Prefix, "/") + "/"
	}
	if opt.Quota != nil && *opt.Quota > 0 {
		if err := s.checkSupport(ctx, name); err != nil {
			return nil, err
		}
	}
	t, err := s.get(ctx, name)
	switch {
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrNoPrefix):
		if opt.Prefix == "" {
			opt.Prefix = "/" + name + "/"
		}
		if clean := strings.TrimSuffix(path.Clean(opt.Prefix), "/") + "/"; clean != opt.Prefix {
			return nil, fmt.Errorf("with the prefix %s, kube-apiserver would store its keys under %s: use a prefix without empty or dot segments", opt.Prefix, clean)
		}
		if err := s.checkNameUnused(ctx, name, opt.Force); err != nil {
			return nil, err
		}
		t, err = l.claim(ctx, name, opt.Prefix, []string{name}, opt.Force)
	case err == nil && opt.Prefix != "" && opt.Prefix != t.Prefix:
		err = fmt.Errorf("tenant %s exists with the prefix %s, which cannot be changed", name, t.Prefix)
	case err == nil:
		if err = t.allow(); err == nil { // a role that was made by hand lacks the mark
			err = s.setMark(ctx, t, markPrefix, t.Prefix)
		}
	}
	if err == nil && opt.Quota != nil {
		err = s.setQuota(ctx, t, *opt.Quota)
	}
	if err == nil && t.access == readWrite { // a killed command may have left the mark
		err = s.setMark(ctx, t, markDue, "")
	}
	if err != nil || !t.isNew() {
		return t, err
	}
	if err := s.hidePredecessor(ctx, t); err != nil {
		return nil, err
	}
	if err := s.addUsers(ctx, name, []string{name}); err != nil {
		return nil, err
	}
	return t, l.activate(ctx, t)
}

// claim adds the role of a new tenant, which has no access yet. If the role already has users,
// an administrator may have revoked its permission, so the tenant is disabled.
func (l *locked) claim(ctx context.Context, name, prefix string, users []string, force bool) (*Tenant, error) {
	if prefix == "/" || strings.HasPrefix(prefix, rolemark.Reserved) {
		return nil, fmt.Errorf("%s cannot be the prefix of a tenant: use one such as /%s/", prefix, name)
	}
	t := &Tenant{Name: name, Prefix: prefix, marks: map[string][]string{}}
	claiming, err := l.acquire(ctx, "prefixes") // two new tenants must not get the same one
	if err != nil {
		return nil, err
	}
	if err := errors.Join(l.checkAlone(ctx, t, true), l.checkUsers(ctx, name, users), l.checkHolders(ctx, name, users)); err != nil {
		return nil, err
	}
	if err := l.checkEmpty(ctx, t, force); err != nil {
		return nil, err
	}
	if _, err := l.RoleAdd(ctx, name); err != nil && !errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
		return nil, err
	}
	if _, err := l.get(ctx, name); errors.Is(err, ErrNotFound) {
		if err := l.setMark(ctx, t, markDue, dueNew); err != nil {
			return nil, err
		}
	} else if !errors.Is(err, ErrNoPrefix) && err != nil {
		return nil, err
	}
	if err := l.setMark(ctx, t, markPrefix, prefix); err != nil {
		return nil, err
	}
	return t, claiming.Unlock(ctx)
}

// hidePredecessor keeps a new tenant from reading the history of a deleted one with its prefix.
func (s Server) hidePredecessor(ctx context.Context, t *Tenant) error {
	if t.mark(rolemark.Created) != "" {
		return nil
	}
	now, err := s.Get(ctx, t.Prefix, append(clientv3.WithFirstCreate(), clientv3.WithKeysOnly())...)
	if err != nil {
		return err
	}
	created := now.Header.Revision
	if len(now.Kvs) > 0 { // the History service must still show the keys that the tenant takes over
		created = now.Kvs[0].CreateRevision - 1
	}
	if err := s.setMark(ctx, t, rolemark.Oldest, strconv.FormatInt(now.Header.Revision, 10)); err != nil {
		return err
	}
	return s.setMark(ctx, t, rolemark.Created, strconv.FormatInt(created, 10))
}

// checkEmpty returns ErrHasKeys if the prefix has keys, unless force is set.
func (s Server) checkEmpty(ctx context.Context, t *Tenant, force bool) error {
	n, err := s.Keys(ctx, t)
	if err == nil && n > 0 && !force {
		return fmt.Errorf("%s has %d keys under %s: %w", s, n, t.Prefix, ErrHasKeys)
	}
	return err
}

// keepEmpty is checkEmpty for a command that would erase the keys. An active tenant loses its
// access until activate, or it could write between the check and the erasure.
func (l *locked) keepEmpty(ctx context.Context, t *Tenant, force bool) error {
	if err := l.checkEmpty(ctx, t, force); err != nil || force || t.State() != active {
		return err
	}
	if err := l.setDue(ctx, t, readWrite); err != nil {
		return err
	}
	if err := l.setAccess(ctx, t, noAccess); err != nil {
		return err
	}
	if err := l.checkEmpty(ctx, t, false); err != nil {
		return errors.Join(err, l.activate(ctx, t))
	}
	return nil
}

func (s Server) setQuota(ctx context.Context, t *Tenant, quota int64) error {
	t.Quota = quota
	if quota == 0 {
		return s.setMark(ctx, t, rolemark.Quota, "")
	}
	return s.setMark(ctx, t, rolemark.Quota, strconv.FormatInt(quota, 10))
}

// Remove deletes a tenant's keys, its role, and the users that have no other role. It returns
// the number of keys. Their leases are left to expire, since others may use them.
func (s Server) Remove(ctx context.Context, name string, force bool) (int64, error) {
	l, err := s.lock(ctx, name, true)
	if err != nil {
		return 0, err
	}
	defer l.unlock()
	t, err := s.removable(ctx, name)
	if err != nil {
		return 0, err
	}
	if err := l.keepEmpty(ctx, t, force || t.State() == deleting); err != nil {
		return 0, err
	}
	if err := l.retireNames(ctx, t); err != nil {
		return 0, err
	}
	return l.remove(ctx, t)
}

// CheckRemove is a dry run of Remove.
func (s Server) CheckRemove(ctx context.Context, name string, force bool) (int64, error) {
	t, err := s.removable(ctx, name)
	if err != nil {
		return 0, err
	}
	if err := s.checkEmpty(ctx, t, force || t.State() == deleting); err != nil {
		return 0, err
	}
	return s.Keys(ctx, t)
}

func (s Server) removable(ctx context.Context, name string) (*Tenant, error) {
	t, err := s.get(ctx, name)
	if err != nil {
		return nil, err
	}
	if t.State() == moved { // without the source, the move cannot finish
		return nil, t.allow()
	}
	return t, s.checkStoppable(ctx, t)
}

// deletesAtOnce keeps each deletion short, because other tenants' writes queue behind it.
const deletesAtOnce = 500

func (l *locked) remove(ctx context.Context, t *Tenant) (deleted int64, err error) {
	if err := l.enter(ctx, t, deleting, noMove, noAccess); err != nil {
		return 0, err
	}
	for from := t.Prefix; ; {
		page, err := l.Get(ctx, from, clientv3.WithRange(t.end()), clientv3.WithKeysOnly(), clientv3.WithLimit(deletesAtOnce))
		if err != nil {
			return deleted, err
		}
		if len(page.Kvs) == 0 {
			break
		}
		next := string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		if err := l.do(ctx, clientv3.OpDelete(from, clientv3.WithRange(next))); err != nil {
			return deleted, err
		}
		from, deleted = next, deleted+int64(len(page.Kvs))
	}
	users, err := l.users(ctx, t.Name)
	if err != nil {
		return deleted, err
	}
	for user, roles := range users {
		if len(roles) > 1 {
			continue
		}
		if _, err := l.UserDelete(ctx, user); err != nil {
			return deleted, err
		}
	}
	_, err = l.RoleDelete(ctx, t.Name)
	return deleted, err
}

// Resume abandons an interrupted move or restore, or else enables a disabled tenant. It needs
// force if the data may be incomplete, or live on another server.
func (s Server) Resume(ctx context.Context, name string, force bool) error {
	l, err := s.lock(ctx, name, true)
	if err != nil {
		return err
	}
	defer l.unlock()
	t, err := s.get(ctx, name)
	if err != nil {
		return err
	}
	keys, err := s.Keys(ctx, t)
	if err != nil {
		return err
	}
	switch err = t.allowResume(keys, force); {
	case err != nil:
	case t.inRestore() && t.access == noAccess:
		err = s.hideHistory(ctx, t)
	case t.State() == disabled:
		err = s.setAccess(ctx, t, readWrite)
	}
	if err != nil {
		return err
	}
	return l.activate(ctx, t)
}

// hideHistory makes the clients of t list again, as the abandoned restore would have done.
func (s Server) hideHistory(ctx context.Context, t *Tenant) error {
	if t.State() == arriving {
		if err := s.hidePredecessor(ctx, t); err != nil {
			return err
		}
	}
	now, err := s.Get(ctx, t.Prefix, clientv3.WithCountOnly()) // forceRelist would fail on a full server
	if err != nil {
		return err
	}
	return s.setMark(ctx, t, rolemark.Oldest, strconv.FormatInt(now.Header.Revision, 10))
}
