package scheduled

import (
	"context"
	"errors"
	"io"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// Fetch writes an object to the writer that open returns, as soon as the size is known.
// url names the object, as s3://bucket/prefix/name; the URL in opt is ignored. report, if
// not nil, gets the number of bytes received, and the total.
func Fetch(ctx context.Context, url string, opt s3config.Options, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	err := objstore.Fetch(ctx, url, opt, open, report)
	if errors.Is(err, objstore.ErrPrefix) {
		return advice.Hint(err, ": name one snapshot in it; a continuous backup must first be restored with keelson restore")
	}
	return err
}
