package takeover

import (
	"cmp"
	"context"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Restore writes a backup into an empty datastore, and reports whether there was one.
type Restore func(ctx context.Context, to driver.Location) (bool, error)

// restore reports whether a backup has taken the place of the import.
func (t *table) restore(ctx context.Context, restore Restore, to driver.Location) (bool, error) {
	if restore == nil {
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
