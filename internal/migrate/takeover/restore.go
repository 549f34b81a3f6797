package takeover

import (
	"cmp"
	"context"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Restore writes a backup into an empty datastore, and reports whether there was one.
type Restore func(ctx context.Context, to driver.Location) (bool, error)

type restoreKey struct{}

// WithRestore makes Take try a restore where neither kine nor keelson has ever had data.
func WithRestore(ctx context.Context, restore Restore) context.Context {
	return context.WithValue(ctx, restoreKey{}, restore)
}

// restore reports whether a backup has taken the place of the import.
func (t *table) restore(ctx context.Context, to driver.Location) (bool, error) {
	restore, ok := ctx.Value(restoreKey{}).(Restore)
	if !ok {
		return false, nil
	}
	state, err := t.state(ctx)
	if empty, emptyErr := t.empty(ctx); !empty || state != fenced || emptyErr != nil {
		return false, cmp.Or(err, emptyErr)
	}
	if restored, err := restore(ctx, to); !restored {
		return false, err
	}
	return true, t.seed(ctx)
}
