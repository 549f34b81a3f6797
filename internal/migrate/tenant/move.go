package tenant

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/snapshot"
)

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
		err = advice.Hint(err, "; the tenant is read-only: run the move again, or abandon it with keelson tenant resume")
	} else if err != nil && t.mark(moved) != "" && !errors.Is(err, errElsewhere) {
		err = advice.Hint(err, "; the move is not complete: run it again")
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
	if _, err := dst.renewPurges(ctx, there, data, src.Server); err != nil {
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
func (s Server) checkCopied(ctx context.Context, t *Tenant, hint string) error {
	if t.mark(markCopied) == "" { // an older keelson began the move
		return nil
	}
	at, err := strconv.ParseInt(t.mark(markCopied), 10, 64)
	if err != nil {
		return err
	}
	late, err := s.Get(ctx, t.Prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithMinModRev(at+1), clientv3.WithLimit(1))
	if err == nil && len(late.Kvs) > 0 {
		return fmt.Errorf("a user with the role root has written %q during the move%s", late.Kvs[0].Key, hint)
	}
	return err
}

// errElsewhere means that the first half of a move had another destination.
const errElsewhere advice.Code = "tenant-elsewhere"

// switchOver is the second half of a move: the destination has all keys.
func switchOver(ctx context.Context, t *Tenant, src, dst *locked) error {
	id := t.mark(moved)
	there, err := dst.get(ctx, t.Name)
	if errors.Is(err, ErrNotFound) || err == nil && (there.mark(markOrigin) != id || there.State() == deleting) {
		otherwise := "undo the move with keelson tenant resume --force"
		if t.State() == deleting {
			otherwise = "remove the rest of the original with keelson tenant delete"
		}
		return errElsewhere.Errorf("tenant %s has left %s, but is not at %s: name the first destination, or %s", t.Name, src, dst, otherwise)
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
		if err := dst.forceRelist(ctx, there, last.Header.Revision); err != nil {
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
