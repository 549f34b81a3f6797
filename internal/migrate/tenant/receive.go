package tenant

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// receive returns the tenant that can take the keys of from, and claims it if it is missing.
func (l *locked) receive(ctx context.Context, from *Tenant, users []string, force bool) (*Tenant, error) {
	if err := errors.Join(l.checkStoppable(ctx, from), l.checkSupport(ctx, from.Name)); err != nil {
		return nil, err
	}
	t, err := l.get(ctx, from.Name)
	switch {
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrNoPrefix):
		if t, err = l.claim(ctx, from.Name, from.Prefix, users, force); errors.Is(err, ErrHasKeys) {
			err = advice.Hint(err, "; these keys belong to no tenant, so keelson tenant backup and delete work only after you give them to it "+
				"with keelson tenant create %s --prefix=%s --force", shellquote.Word(from.Name), shellquote.Word(from.Prefix))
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

// forceRelist makes the tenant's clients list again: to them, all revisions so far and all up to
// seen become compacted. A client that has seen a revision resumes its watch at the next one.
func (l *locked) forceRelist(ctx context.Context, t *Tenant, seen int64) error {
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
