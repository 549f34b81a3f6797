package backup

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/minio/minio-go/v7"
)

// Fetch writes an object to the writer that open returns, as soon as the size is known.
// url names the object, as s3://bucket/prefix/name; the URL in opt is ignored. report, if
// not nil, gets the number of bytes received, and the total.
func Fetch(ctx context.Context, url string, opt S3Options, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	opt.URL = url
	s, err := NewS3(opt)
	if err != nil {
		return err
	}
	if s.prefix == "" {
		return fmt.Errorf("%w: %s is a bucket: name a backup in it", ErrUsage, s)
	}
	name := path.Base(s.prefix)
	if s.prefix = path.Dir(s.prefix); s.prefix == "." {
		s.prefix = ""
	}
	c, end, err := s.client(ctx)
	if err != nil {
		return err
	}
	defer end()
	object, err := c.GetObject(ctx, s.bucket, s.object(name), minio.GetObjectOptions{})
	if err != nil {
		return s.explain("read "+name, err)
	}
	defer object.Close()
	info, err := object.Stat()
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		if below, _ := List(ctx, url, opt); len(below) > 0 { // listing may be forbidden
			return fmt.Errorf("%s is a prefix, not a snapshot: name one snapshot in it; a continuous backup must first be restored with keelson snapshot restore", url)
		}
		return fmt.Errorf("%s: %w Check the endpoint, and the spelling of the prefix or the name", url, err)
	}
	if err != nil {
		return s.explain("read "+name, err)
	}
	w, err := open(info.Size)
	if err != nil {
		return err
	}
	n, err := io.Copy(&reporting{w: w, total: info.Size, report: report}, object)
	if err == nil && n != info.Size {
		err = io.ErrUnexpectedEOF
	}
	return s.explain("read "+name, err)
}

// Object is an object in S3-compatible storage.
type Object struct {
	Name     string
	Modified time.Time
}

// List returns the objects in url, as s3://bucket/prefix, but not those in
// subdirectories.
func List(ctx context.Context, url string, opt S3Options) ([]Object, error) {
	opt.URL = url
	s, err := NewS3(opt)
	if err != nil {
		return nil, err
	}
	return s.objects(ctx, "")
}

// reporting reports how much was written.
type reporting struct {
	w           io.Writer
	done, total int64
	report      func(done, total int64)
}

func (r *reporting) Write(p []byte) (int, error) {
	n, err := r.w.Write(p)
	if r.done += int64(n); r.report != nil {
		r.report(r.done, r.total)
	}
	return n, err
}
