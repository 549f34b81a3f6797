package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// errHidden: MinIO leaves the objects that it cannot read out of a successful listing, and also
// those below a prefix that is the name of an object.
var errHidden = errors.New("the storage's listing may be incomplete: check the storage server, and the owner and permissions of its files, " +
	"and that no object has the same name as the prefix")

// checkHidden asks for objects by name, and fails if the listing lacks one that is not missing.
func (b *Backup) checkHidden(ctx context.Context, names ...string) error {
	for _, name := range names {
		if _, listed := b.sizes[name]; listed {
			continue
		}
		_, err := b.bucket.Get(ctx, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errHidden, err)
		}
		if err := b.list(ctx); err != nil { // a server may have just created it
			return err
		}
		if _, listed := b.sizes[name]; !listed {
			return fmt.Errorf("%w: %s exists, but is not listed", errHidden, name)
		}
	}
	return nil
}

// ConfirmEmpty is for a location that seems to have no backup. Some storage denies access to every
// missing object, but so does storage that cannot read the location at all. After such a denial, an
// object that is written there must be readable.
func ConfirmEmpty(ctx context.Context, bucket objstore.Bucket) error {
	if _, err := bucket.Get(ctx, usedName); !errors.Is(err, fs.ErrPermission) {
		return nil // Open has judged the other answers
	}
	err := probe(ctx, bucket)
	if err == nil || errors.Is(err, objstore.ErrUnconditional) { // the shipper reports that
		_, err = bucket.Get(ctx, objstore.ProbeName)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errHidden, err)
	}
	return nil
}
