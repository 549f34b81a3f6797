package sqlite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Receiver makes a database from the pages that a Copy hands out. It is used by one
// goroutine.
type Receiver struct {
	dir    string
	file   *os.File
	writer *paced.Writer // of file
}

// NewReceiver begins a database in dir, which must exist and belong to the caller. The
// database is usable only after Finish. If Finish fails, the caller removes it.
func NewReceiver(dir string) (*Receiver, error) {
	f, err := os.OpenFile(filepath.Join(dir, layout.Database), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &Receiver{dir: dir, file: f, writer: paced.NewWriter(f)}, nil
}

// Write writes pages, and replaces those that were written before. first is the number of
// the first page.
func (r *Receiver) Write(first int64, content []byte) error {
	if first < 1 || first > math.MaxUint32 || len(content)%pageSize != 0 {
		return fmt.Errorf("%w: %d bytes from page %d on are not whole pages", eventlog.ErrCorrupt, len(content), first)
	}
	_, err := r.writer.WriteAt(content, (first-1)*pageSize)
	return err
}

// Finish makes a durable database of the first pages, if its head is head and all
// checksums are correct. So damage at the sender is refused and does not spread.
func (r *Receiver) Finish(ctx context.Context, pages int64, head eventlog.Head, logger *logrus.Entry) error {
	err := r.file.Truncate(pages * pageSize)
	if err == nil {
		err = r.file.Sync() // a descriptor that is opened later may not learn of a failed write
	}
	if err != nil {
		return errors.Join(err, r.file.Close())
	}
	err = r.verify(ctx, head, logger)
	return errors.Join(err, r.Close(), durable.Sync(filepath.Join(r.dir, layout.Database)), durable.Sync(r.dir))
}

func (r *Receiver) verify(ctx context.Context, head eventlog.Head, logger *logrus.Entry) error {
	l, err := Open(ctx, Options{Dir: r.dir, Synchronous: UnsafeLosesAcknowledgedWritesOnPowerCut, Logger: logger})
	if err != nil {
		return err
	}
	found, err := l.verify(ctx)
	if err == nil && found != head {
		err = fmt.Errorf("%w: the database received has the head %+v, not %+v", eventlog.ErrCorrupt, found, head)
	}
	return errors.Join(err, l.Close())
}

// Close ends a transfer that Finish has not ended.
func (r *Receiver) Close() error { return r.file.Close() }
