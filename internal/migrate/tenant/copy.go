package tenant

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/format/rolemark"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// backup is a tenant's keys and leases, with its role and users.
type backup struct {
	*remote.Source
	accounts auth.State
}

// State implements snapshot.Source.
func (b backup) State() snapshot.State {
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
func find(state snapshot.State, name string) (t *Tenant, users []string, err error) {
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
		if err := errors.Join(t.allow(), l.keepEmpty(ctx, t, opt.Force)); err != nil {
			return Changes{}, err
		}
	}
	keys, err := s.Keys(ctx, t)
	if err != nil {
		return Changes{}, err
	}
	var changes Changes
	seen := src.State().Revision + opt.Bump
	switch state := t.State(); {
	case state == deleting:
		return changes, t.allow()
	case state == restoring || keys > 0 && state != arriving && !t.isNew():
		changes, err = l.overwrite(ctx, t, src, seen, opt)
	default:
		if err := l.restoreUsers(ctx, t, users, withheld, opt); err != nil {
			return changes, err
		}
		opt.relisting(seen)
		if changes, err = l.arrive(ctx, t, noMove, src, nil, seen); err == nil {
			err = l.hidePast(ctx, t, seen)
		}
	}
	if err == nil {
		err = l.activate(ctx, t)
	}
	if err != nil {
		return changes, fmt.Errorf("%w; the tenant may be unable to write until you run the restore again, or abandon it with keelson tenant resume", err)
	}
	if opt.OverQuota != nil && t.Quota > 0 && used > t.Quota-t.Quota/8 {
		opt.OverQuota(used, t.Quota)
	}
	return changes, nil
}

// splitRevoked separates the users that exist without the role. The tenant's namesake counts as
// created beforehand, with a password.
func (s Server) splitRevoked(ctx context.Context, role string, users []string) (rest, revoked []string, err error) {
	for _, user := range users {
		switch has, err := s.UserGet(ctx, user); {
		case err != nil && !errors.Is(err, rpctypes.ErrUserNotFound):
			return nil, nil, err
		case err == nil && user != role && !slices.Contains(has.Roles, role):
			revoked = append(revoked, user)
		default:
			rest = append(rest, user)
		}
	}
	return rest, revoked, nil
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
	return changes, l.hidePast(ctx, t, seen)
}

// receive returns the tenant that can take the keys of from, and claims it if it is missing.
func (l *locked) receive(ctx context.Context, from *Tenant, users []string, force bool) (*Tenant, error) {
	if err := errors.Join(l.checkStoppable(ctx, from), l.checkSupport(ctx, from.Name)); err != nil {
		return nil, err
	}
	t, err := l.get(ctx, from.Name)
	switch {
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrNoPrefix):
		if t, err = l.claim(ctx, from.Name, from.Prefix, users, force); errors.Is(err, ErrHasKeys) {
			err = fmt.Errorf("%w; these keys belong to no tenant, so keelson tenant backup and delete work only after you give them to it "+
				"with keelson tenant create %s --prefix=%s --force", err, from.Name, shellquote.Word(from.Prefix))
		}
		return t, err
	case err != nil:
		return nil, err
	case t.Prefix != from.Prefix:
		return nil, fmt.Errorf("tenant %s has the prefix %s at %s, not %s", t.Name, t.Prefix, l, from.Prefix)
	}
	return t, nil
}

// arrive gives t the users, and the quota and keys of src, at revisions above seen. The tenant
// has no access meanwhile.
func (l *locked) arrive(ctx context.Context, t *Tenant, id string, src snapshot.Source, users []string, seen int64) (Changes, error) {
	from, _, err := find(src.State(), t.Name)
	if err != nil {
		return Changes{}, err
	}
	if err := l.enter(ctx, t, arriving, id, noAccess); err != nil {
		return Changes{}, err
	}
	if from.due() < t.due() && (id != noMove || t.isNew()) {
		if err := l.setDue(ctx, t, from.due()); err != nil {
			return Changes{}, err
		}
	}
	if err := l.hidePredecessor(ctx, t); err != nil {
		return Changes{}, err
	}
	if t.Quota == 0 {
		if err := l.setQuota(ctx, t, from.Quota); err != nil {
			return Changes{}, err
		}
	}
	if err := l.addUsers(ctx, t.Name, users); err != nil {
		return Changes{}, err
	}
	if _, err := l.raise(ctx, t.Name, seen+1); err != nil {
		return Changes{}, err
	}
	return l.write(ctx, t, src)
}

// hidePast makes the tenant's clients list again: to them, all revisions so far and all up to
// seen become compacted. A client that has seen a revision resumes its watch at the next one.
func (l *locked) hidePast(ctx context.Context, t *Tenant, seen int64) error {
	oldest, err := l.raise(ctx, t.Name, seen+2)
	if err != nil {
		return err
	}
	return l.setMark(ctx, t, rolemark.Oldest, strconv.FormatInt(oldest, 10))
}

// raise raises the server's revision to at least this one, and returns the current one.
func (s Server) raise(ctx context.Context, name string, revision int64) (int64, error) {
	if _, err := s.Put(ctx, rolemark.RaiseKey+name, strconv.FormatInt(revision, 10)); err != nil {
		return 0, err
	}
	resp, err := s.Delete(ctx, rolemark.RaiseKey+name)
	if err != nil {
		return 0, err
	}
	if resp.Header.Revision < revision {
		return 0, fmt.Errorf("%s has not raised its revision to %d", s, revision)
	}
	return resp.Header.Revision, nil
}

// checkSupport fails if the server does not know package rolemark: it then stores a request
// for a revision that it has passed.
func (s Server) checkSupport(ctx context.Context, name string) error {
	if _, err := s.Delete(ctx, rolemark.RaiseKey+name); err != nil {
		return err
	}
	if _, err := s.Put(ctx, rolemark.RaiseKey+name, "1"); err != nil {
		return err
	}
	resp, err := s.Delete(ctx, rolemark.RaiseKey+name)
	if err == nil && resp.Deleted > 0 {
		return fmt.Errorf("%s is etcd or an older keelson, which has no quotas or revisions per tenant: upgrade it first", s)
	}
	return err
}

// MissingUsers returns the users of a tenant that a move would create without a password.
func (s Server) MissingUsers(ctx context.Context, name string, to Server) ([]string, error) {
	holders, err := s.users(ctx, name)
	if err != nil {
		return nil, err
	}
	there, err := to.UserList(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(holders)), func(user string) bool { return slices.Contains(there.Users, user) }), nil
}

// Move moves a tenant to another server, and deletes it on this one. It reports false if
// the tenant had moved already.
func (s Server) Move(ctx context.Context, name string, to Server, aside snapshot.Aside) (bool, error) {
	src, err := s.lock(ctx, name, true)
	if err != nil {
		return false, err
	}
	defer src.unlock()
	if src.mutex != nil {
		if same, err := to.Get(ctx, src.mutex.Key()); err == nil && same.Count > 0 {
			return false, fmt.Errorf("%s and %s serve the same data", s, to)
		}
	}
	dst, err := to.lock(ctx, name, false)
	if err != nil {
		return false, err
	}
	defer dst.unlock()
	t, err := s.get(ctx, name)
	if errors.Is(err, ErrNotFound) {
		if there, missing := to.get(ctx, name); missing == nil && there.allow() == nil && !there.isNew() {
			return false, to.setMark(ctx, there, markOrigin, "")
		}
	}
	if err != nil {
		return false, err
	}
	if t.mark(moved) == "" {
		err = copyTenant(ctx, t, src, dst, aside)
	}
	if err == nil {
		err = switchOver(ctx, t, src, dst)
	}
	if err != nil && t.State() == leaving {
		err = fmt.Errorf("%w; the tenant is read-only: run the move again, or abandon it with keelson tenant resume", err)
	} else if err != nil && t.mark(moved) != "" && !errors.Is(err, errElsewhere) {
		err = fmt.Errorf("%w; the move is not complete: run it again", err)
	}
	return err == nil, err
}

// copyTenant is the first half of a move, which can still be abandoned.
func copyTenant(ctx context.Context, t *Tenant, src, dst *locked, aside snapshot.Aside) (err error) {
	if err := errors.Join(t.allow(leaving), src.checkStoppable(ctx, t)); err != nil {
		return err
	}
	if t.mark(leaving) == "" {
		if err := dst.checkMoveFits(ctx, t, src.Server); err != nil {
			return err
		}
	}
	holders, err := src.users(ctx, t.Name)
	if err != nil {
		return err
	}
	users := slices.Sorted(maps.Keys(holders))
	there, err := dst.receive(ctx, t, users, false)
	if err == nil {
		err = dst.checkHolders(ctx, t.Name, users)
	}
	id := t.mark(leaving)
	if err == nil && (id == "" || there.mark(arriving) != id) {
		id = rand.Text()
		if err = dst.keepEmpty(ctx, there, false); err == nil && there.allow() != nil {
			err = fmt.Errorf("tenant %s is in the state %q at %s: %w", t.Name, there.State(), dst, ErrHasKeys)
		}
	}
	if err != nil {
		return err
	}
	if err := src.enter(ctx, t, leaving, id, readOnly); err != nil {
		return err
	}
	data, err := src.read(ctx, t, aside)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	at := data.State().Revision
	if _, err := dst.arrive(ctx, there, id, data, users, at); err != nil {
		return err
	}
	if err := dst.setMark(ctx, there, markOrigin, id); err != nil {
		return err
	}
	if err := src.setMark(ctx, t, markCopied, strconv.FormatInt(at, 10)); err != nil {
		return err
	}
	if err := src.checkCopied(ctx, t, ""); err != nil {
		return err
	}
	return src.enter(ctx, t, moved, id, noAccess)
}

// checkCopied fails if a key of t is newer than the copy: nothing stops the role root.
func (s Server) checkCopied(ctx context.Context, t *Tenant, advice string) error {
	if t.mark(markCopied) == "" { // an older keelson began the move
		return nil
	}
	at, err := strconv.ParseInt(t.mark(markCopied), 10, 64)
	if err != nil {
		return err
	}
	late, err := s.Get(ctx, t.Prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithMinModRev(at+1), clientv3.WithLimit(1))
	if err == nil && len(late.Kvs) > 0 {
		return fmt.Errorf("a user with the role root has written %q during the move%s", late.Kvs[0].Key, advice)
	}
	return err
}

var errElsewhere = errors.New("is not at")

// switchOver is the second half of a move: the destination has all keys.
func switchOver(ctx context.Context, t *Tenant, src, dst *locked) error {
	id := t.mark(moved)
	there, err := dst.get(ctx, t.Name)
	if errors.Is(err, ErrNotFound) || err == nil && (there.mark(markOrigin) != id || there.State() == deleting) {
		otherwise := "undo the move with keelson tenant resume --force"
		if t.State() == deleting {
			otherwise = "remove the rest of the original with keelson tenant delete"
		}
		return fmt.Errorf("tenant %s has left %s, but %w %s: name the first destination, or %s", t.Name, src, errElsewhere, dst, otherwise)
	}
	if err != nil {
		return err
	}
	if there.access == noAccess && (there.State() == arriving || there.mark(markDue) != "") {
		if err := src.enter(ctx, t, moved, id, noAccess); err != nil {
			return err
		}
		// Other tenants have advanced the source, and readers saw that until now.
		last, err := src.Get(ctx, t.Prefix, clientv3.WithCountOnly())
		if err != nil {
			return err
		}
		if err := dst.hidePast(ctx, there, last.Header.Revision); err != nil {
			return err
		}
		if err := dst.activate(ctx, there); err != nil {
			return err
		}
	}
	if err := dst.setMark(ctx, there, markDue, ""); err != nil { // a killed run may have left it
		return err
	}
	if err := src.checkCopied(ctx, t, fmt.Sprintf(": copy the key to %s if you need it, and delete it at %s", dst, src)); err != nil {
		return err
	}
	if _, err := src.remove(ctx, t); err != nil {
		return err
	}
	return dst.setMark(ctx, there, markOrigin, "")
}
