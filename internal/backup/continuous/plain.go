package continuous

import (
	"context"
	"errors"
	"fmt"
)

// ErrEncrypted: the server has no public keys, but one of its locations has an encrypted backup.
var ErrEncrypted = errors.New("the backup is encrypted")

// IsEncrypted reports whether the newest timeline in a bucket is encrypted.
func IsEncrypted(ctx context.Context, bucket Bucket) (bool, error) {
	b := &Backup{bucket: bucket}
	if err := b.list(ctx); err != nil || b.newest() == nil {
		return false, err
	}
	newest, err := b.describe(ctx, b.newest())
	if err == nil {
		err = new(Shipper).checkEncryption(ctx, b, newest)
	}
	if errors.Is(err, errConflict) {
		return true, nil
	}
	return false, err
}

// guarded is a Bucket that asks RefusePlain before each upload, until the answer is sure.
type guarded struct {
	Bucket
	s *Shipper
}

// Create implements Bucket.
func (g guarded) Create(ctx context.Context, name string, data []byte) error {
	if !g.s.mayShipPlain.Load() {
		sure, err := g.s.RefusePlain(ctx)
		if errors.Is(err, ErrEncrypted) {
			return fmt.Errorf("%w: %w", errConflict, err)
		}
		if err != nil {
			return err
		}
		g.s.mayShipPlain.Store(sure)
	}
	return g.Bucket.Create(ctx, name, data)
}
