package tenant

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// RestoreOptions are the options of Restore.
type RestoreOptions struct {
	Force bool // replace existing keys
	// Bump exceeds the number of revisions that the tenant's clients can have seen since the
	// backup. It applies if they must list again.
	Bump int64
	// Relist makes them list again even if the backup may be from this server.
	Relist bool
	// Granting, if not nil, is called with the users in the backup that get the tenant's role,
	// and with those that do not, because it may have been revoked.
	Granting func(granted, withheld []string)
	// Relisting, if not nil, is called if the clients must list again. Those that have seen a
	// revision above seen may not notice.
	Relisting func(seen int64)
	// OverQuota, if not nil, is called if the restored tenant uses too much of its own quota to
	// create keys. used omits the history before the restore.
	OverQuota func(used, quota int64)
	// Revived, if not nil, is called with the keys that have got a purged value.
	Revived func(keys []string)
}

func (o RestoreOptions) relisting(seen int64) {
	if o.Relisting != nil {
		o.Relisting(seen)
	}
}

// Restore gives a tenant the keys that it has in src, which may also have other tenants.
// Watchers see the difference as ordinary writes. If the tenant has no keys, or the backup is
// ahead of this server, they may know another server's revisions, and must list again.
func (s Server) Restore(ctx context.Context, name string, src snapshot.Source, opt RestoreOptions) (Changes, error) {
	saved, users, err := find(src.State(), name)
	if err != nil {
		return Changes{}, err
	}
	l, err := s.lock(ctx, name, false)
	if err != nil {
		return Changes{}, err
	}
	defer l.unlock()
	users, withheld, err := s.splitRevoked(ctx, name, users)
	if err != nil {
		return Changes{}, err
	}
	used, err := l.checkRestoreFits(ctx, saved, src)
	if err != nil {
		return Changes{}, err
	}
	t, err := l.receive(ctx, saved, users, opt.Force)
	if err != nil {
		return Changes{}, err
	}
	if t.mark(restoring) != noMove && t.mark(arriving) != noMove {
		if err := t.allow(); err != nil {
			return Changes{}, err
		}
		if err := l.keepEmpty(ctx, t, opt.Force); err != nil {
			return Changes{}, err
		}
	}
	keys, err := s.Keys(ctx, t)
	if err != nil {
		return Changes{}, err
	}
	var changes Changes
	seen := src.State().Revision + opt.Bump
	switch {
	case t.State() == deleting:
		return changes, t.allow()
	case t.restoresInPlace(keys):
		changes, err = l.overwrite(ctx, t, src, seen, opt)
	default:
		if err := l.restoreUsers(ctx, t, users, withheld, opt); err != nil {
			return changes, err
		}
		opt.relisting(seen)
		if changes, err = l.arrive(ctx, t, noMove, src, nil, seen); err == nil {
			err = l.forceRelist(ctx, t, seen)
		}
	}
	var revived []string
	if err == nil {
		revived, err = s.renewPurges(ctx, t, src, s)
	}
	if len(revived) > 0 && opt.Revived != nil {
		opt.Revived(revived)
	}
	if err == nil {
		err = l.activate(ctx, t)
	}
	if err != nil {
		return changes, advice.Hint(err, "; the tenant may be unable to write until you run the restore again, or abandon it with keelson tenant resume")
	}
	if opt.OverQuota != nil && t.Quota > 0 && used > t.Quota-t.Quota/8 {
		opt.OverQuota(used, t.Quota)
	}
	return changes, nil
}

// splitRevoked separates the users that exist without the role. The tenant's namesake counts as
// created beforehand, with a password.
func (s Server) splitRevoked(ctx context.Context, role string, users []string) (rest, revoked []string, err error) {
	roles, err := s.rolesOf(ctx, users)
	for _, user := range users {
		if has, exists := roles[user]; exists && user != role && !slices.Contains(has, role) {
			revoked = append(revoked, user)
		} else {
			rest = append(rest, user)
		}
	}
	return rest, revoked, err
}

// restoreUsers gives a new tenant its users. One that has existed keeps those that it has. This
// precedes the state arriving, in which a second run could not tell the two apart.
func (l *locked) restoreUsers(ctx context.Context, t *Tenant, users, withheld []string, opt RestoreOptions) error {
	if !t.isNew() || t.State() == arriving {
		holders, err := l.users(ctx, t.Name)
		if err != nil {
			return err
		}
		users, withheld = nil, append(withheld, slices.DeleteFunc(users, func(user string) bool { return holders[user] != nil })...)
	}
	if opt.Granting != nil {
		opt.Granting(users, withheld)
	}
	return l.addUsers(ctx, t.Name, users)
}

// overwrite restores a tenant that has keys, and leaves its users and quota alone. To make its
// clients list again, it ends their watches and writes at revisions above seen.
func (l *locked) overwrite(ctx context.Context, t *Tenant, src snapshot.Source, seen int64, opt RestoreOptions) (Changes, error) {
	now, err := l.Get(ctx, t.Prefix, clientv3.WithCountOnly())
	if err != nil {
		return Changes{}, err
	}
	// Without access, an interrupted run has chosen to relist, and may have raised the revision.
	if !opt.Relist && t.access != noAccess && now.Header.Revision >= src.State().Revision {
		if err := l.enter(ctx, t, restoring, noMove, readOnly); err != nil {
			return Changes{}, err
		}
		return l.write(ctx, t, src)
	}
	opt.relisting(seen)
	if err := l.enter(ctx, t, restoring, noMove, noAccess); err != nil {
		return Changes{}, err
	}
	if _, err := l.raise(ctx, t.Name, seen+1); err != nil {
		return Changes{}, err
	}
	changes, err := l.write(ctx, t, src)
	if err != nil {
		return changes, err
	}
	return changes, l.forceRelist(ctx, t, seen)
}
