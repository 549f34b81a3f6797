package objstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// ProbeName is the object that Probe leaves behind.
const ProbeName = "keelson-probe"

// Probe returns ignored unless the bucket refuses to replace an object. Some accept the condition
// and ignore it.
func Probe(ctx context.Context, b Bucket, ignored error) error {
	for range 2 {
		err := b.Create(ctx, ProbeName, []byte("keelson tests conditional writes with this object.\n"))
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ignored
}

// Try implements Place: it writes an object and removes it. Backups need no right to read.
func (s *S3) Try(ctx context.Context) error { return s.try(ctx, false) }

// TryReadBack is Try that also fails if reading the new object is denied.
func (s *S3) TryReadBack(ctx context.Context) error { return s.try(ctx, true) }

func (s *S3) try(ctx context.Context, readBack bool) error {
	c, end, err := s.client(ctx)
	if err != nil {
		return err
	}
	defer end()
	object := s.object(tryObject)
	_, err = c.PutObject(ctx, s.bucket, object, strings.NewReader("keelson\n"), 8, s.putOptions())
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden {
		// Without the right to remove objects, there may be no right to replace them
		// either. An object that remains from an earlier Try then says nothing about new
		// ones.
		if _, statErr := c.StatObject(ctx, s.bucket, object, minio.StatObjectOptions{}); statErr == nil {
			return fmt.Errorf("%w: %w", ErrNotReplaced, s.explain("replace "+tryObject, err))
		}
	}
	if err != nil {
		return s.explain("upload", err)
	}
	var readErr error
	if readBack {
		_, readErr = s.Get(ctx, tryObject)
	}
	err = c.RemoveObject(ctx, s.bucket, object, minio.RemoveObjectOptions{})
	switch {
	case isDenied(readErr): // the object may also be missing, if another server has removed it
		return readErr
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotRemoved, s.explain("remove", err))
	}
	return nil
}
