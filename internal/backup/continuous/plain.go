package continuous

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// ErrEncrypted: the server has no public keys, but one of its locations has an encrypted backup.
var ErrEncrypted = errors.New("the backup is encrypted")

// IsEncrypted reports whether the newest timeline in a bucket is encrypted.
func IsEncrypted(ctx context.Context, bucket objstore.Bucket) (bool, error) {
	b := &Backup{bucket: bucket}
	newest, err := b.listNewest(ctx)
	if err != nil {
		return false, err
	}
	return b.encrypted(ctx, newest)
}

// encrypted also reads the newest full copy: if nothing was written since encryption was turned on, only that shows it.
func (b *Backup) encrypted(ctx context.Context, newest Timeline) (bool, error) {
	t := b.newest()
	if t == nil || len(t.fulls) == 0 || newest.tip.Keys != "" {
		return newest.tip.Keys != "", nil
	}
	last := t.fulls[len(t.fulls)-1]
	manifest, err := b.named(ctx, last.name())
	if errors.Is(err, errDamaged) && last.parts > 0 {
		manifest, err = b.named(ctx, last.part(0))
	}
	unknown := isUnreadable(err) && last.parts > 0 && int64(newest.tip.End.Position) <= last.position
	if errors.Is(err, errDamaged) && !unknown {
		err = nil
	}
	return manifest.Keys != "", err
}

// guarded is a Bucket that asks before each upload whether it may be unencrypted.
type guarded struct {
	objstore.Bucket
	s *Shipper
}

// Create implements Bucket.
func (g guarded) Create(ctx context.Context, name string, data []byte) error {
	switch err := g.check(ctx); {
	case errors.Is(err, ErrEncrypted):
		return fmt.Errorf("%w: %w", errConflict, err)
	case err != nil:
		return err
	}
	return g.Bucket.Create(ctx, name, data)
}

func (g guarded) check(ctx context.Context) error {
	if !g.s.mayShipPlain.Load() {
		sure, err := g.s.RefusePlain(ctx)
		if err != nil {
			return err
		}
		g.s.mayShipPlain.Store(sure)
	}
	if g.s.CheckPeers == nil {
		return nil
	}
	return g.s.CheckPeers(ctx)
}
