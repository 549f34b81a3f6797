package lease

import (
	"context"
	"errors"
	"time"
)

// Renew starts a lease's TTL again and returns it in seconds. A lease whose
// deadline has passed cannot be renewed: Renew waits until it is revoked and
// gives ErrNotFound, since another answer might come before the revoke and
// contradict it. ErrNotPrimary: ask the member that runs the lessor.
func (l *Lessor) Renew(ctx context.Context, id int64) (int64, error) {
	l.awaitPromotion(ctx)
	for {
		l.mu.Lock()
		granted := l.granted
		l.mu.Unlock()
		ttl, confirmed, err := l.renew(ctx, id)
		if confirmed || l.shared == nil || err != nil && !errors.Is(err, ErrNotFound) {
			return ttl, err
		}
		// Another member may have granted or revoked it just now. Asked only
		// after the renewal: a revoke that knew of none is before the answer.
		exists, existsErr := l.shared.LeaseExists(ctx, id)
		switch {
		case existsErr != nil:
			return 0, existsErr
		case !exists:
			if err == nil { // it came after the note was dropped
				l.forget(ctx, id)
			}
			return 0, ErrNotFound
		case err == nil:
			return ttl, nil
		}
		select {
		case <-granted:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// renew is Renew with what this lessor knows of grants. If the keeper has confirmed the role, that knowledge is current.
func (l *Lessor) renew(ctx context.Context, id int64) (ttl int64, confirmed bool, err error) {
	for {
		l.mu.Lock()
		e, ok := l.leases[id]
		primary, demoted := l.primary, l.demoted
		inTime := primary && ok && l.clock.Now() < e.deadline
		var unlisted *round
		var noted <-chan struct{}
		switch {
		case !primary && l.shared == nil:
			l.mu.Unlock()
			return 0, false, ErrNotPrimary
		case !ok:
			l.mu.Unlock()
			return 0, false, ErrNotFound
		case inTime:
			l.setDeadline(e, ttlOf(e))
			l.stats.Renewed++
			unlisted, noted = l.unlist(e), l.requestNote()
		}
		l.mu.Unlock()

		if inTime {
			if primary, err = l.confirm(ctx, unlisted, demoted); err != nil {
				return 0, false, err
			}
			l.awaitNote(ctx, noted)
		}
		switch {
		case inTime && primary && !e.isRevoked():
			return e.ttl, l.keeper != nil, nil
		case !primary && l.shared == nil:
			return 0, false, ErrNotPrimary
		case !primary:
			if renewed, err := l.shared.RenewLease(ctx, id, ttlOf(e)); err != nil {
				return 0, false, err
			} else if renewed {
				return e.ttl, false, nil
			}
			demoted = nil
		}
		if err := l.awaitRevoke(ctx, e, demoted); err != nil {
			return 0, false, err
		}
	}
}

// confirm follows a renewal in memory, and reports whether every later lessor will respect it. That holds if the log
// does not list the lease, and this lessor had its role after that.
func (l *Lessor) confirm(ctx context.Context, unlisted *round, demoted <-chan struct{}) (bool, error) {
	if unlisted != nil {
		select {
		case <-unlisted.done:
		case <-demoted:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
		if unlisted.err != nil {
			return false, unlisted.err
		}
	}
	if l.keeper == nil {
		return true, nil
	}
	return l.keeper.Confirm(ctx)
}

func (e *entry) isRevoked() bool {
	select {
	case <-e.revoked:
		return true
	default:
		return false
	}
}

// awaitRevoke waits until e, which has expired, is revoked. With several lessors it returns
// nil after a while: another one may have renewed e, or the one that should revoke it may
// be gone.
func (l *Lessor) awaitRevoke(ctx context.Context, e *entry, demoted <-chan struct{}) error {
	var again <-chan time.Time
	if l.shared != nil {
		timer, stop := l.clock.After(l.retry)
		defer stop()
		again = timer
	}
	select {
	case <-e.revoked:
		return ErrNotFound
	case <-demoted:
		if l.shared == nil {
			return ErrNotPrimary
		}
		return nil
	case <-again:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
