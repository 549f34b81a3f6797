package tenant

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/base/waiting"
)

// lockTTL is how many seconds a killed command blocks the next one.
const lockTTL = 30

// unlockTimeout keeps an interrupted command from waiting silently for a server that is down.
const unlockTimeout = 5 * time.Second

var errLockLost = errors.New("the lock on the tenant has expired, because this command was paused or cut off from the server")

// locked is a server connection that holds one tenant's lock.
type locked struct {
	Server
	session *concurrency.Session // nil if the server has no space for a lock
	mutex   *concurrency.Mutex
}

// lock waits for the lock of a tenant. With evenIfFull, it succeeds without a lock on a
// server that is out of space, where no command can take one.
func (s Server) lock(ctx context.Context, name string, evenIfFull bool) (*locked, error) {
	if _, err := s.UserList(ctx); errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrUserEmpty) {
		return nil, fmt.Errorf("%s: %w: connect as a user with the role root", s, err)
	}
	l := &locked{Server: s}
	lease, err := s.Grant(ctx, lockTTL)
	if evenIfFull && errors.Is(err, rpctypes.ErrNoSpace) {
		return l, nil
	}
	if err == nil {
		l.session, err = concurrency.NewSession(s.Client, concurrency.WithLease(lease.ID), concurrency.WithTTL(lockTTL))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s, err)
	}
	if l.mutex, err = l.acquire(ctx, fmt.Sprintf("tenant/%x", name)); err != nil {
		l.unlock()
		return nil, fmt.Errorf("%s: %w", s, err)
	}
	return l, nil
}

func (l *locked) acquire(ctx context.Context, name string) (*concurrency.Mutex, error) {
	defer waiting.For(ctx, fmt.Sprintf("another keelson tenant command at %s; if it was killed, its lock expires after %d s", l, lockTTL)).End()
	mutex := concurrency.NewMutex(l.session, rolemark.Reserved+"lock/"+name)
	return mutex, mutex.Lock(ctx)
}

func (l *locked) unlock() {
	if l.session == nil {
		return
	}
	l.session.Orphan()
	ctx, cancel := context.WithTimeout(l.Ctx(), unlockTimeout)
	defer cancel()
	_, _ = l.Revoke(ctx, l.session.Lease()) // otherwise the lease expires
}

// do executes ops if the lock is still held. Roles cannot change in a transaction, so a call without ops precedes that.
func (l *locked) do(ctx context.Context, ops ...clientv3.Op) error {
	txn := l.Txn(ctx)
	if l.mutex != nil {
		txn = txn.If(l.mutex.IsOwner())
	}
	resp, err := txn.Then(ops...).Commit()
	if err == nil && !resp.Succeeded {
		return errLockLost
	}
	return err
}
