package continuous

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// create is Create that recognizes its own object: a retried request fails its own condition.
func create(ctx context.Context, b objstore.Bucket, name string, data []byte) error {
	err := b.Create(ctx, name, data)
	if errors.Is(err, fs.ErrExist) {
		if stored, getErr := b.Get(ctx, name); getErr != nil || bytes.Equal(stored, data) {
			return getErr
		}
	}
	return err
}

// createVerified also reads the object back. It is for objects that replace others.
func createVerified(ctx context.Context, b objstore.Bucket, name string, data []byte) error {
	if err := create(ctx, b, name, data); err != nil {
		return err
	}
	stored, err := b.Get(ctx, name)
	if err == nil && !bytes.Equal(stored, data) {
		return errors.Join(fmt.Errorf("%s: %w", name, objstore.ErrMismatch), b.Delete(ctx, name))
	}
	return err
}

func probe(ctx context.Context, b objstore.Bucket) error {
	err := objstore.CheckConditional(ctx, b)
	if errors.Is(err, objstore.ErrUnconditional) {
		return advice.Hint(err, hintUnconditional)
	}
	return err
}
