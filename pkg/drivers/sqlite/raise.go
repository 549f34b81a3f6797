package sqlite

import "context"

// RaiseRevision makes revision the newest one at the next Load, unless a record has a higher
// one. It is as durable as a batch. The caller closes the log before it compacts or appends
// a put or delete.
func (l *Log) RaiseRevision(ctx context.Context, revision int64) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	return l.retryOnFull(0, func() error {
		return l.transact(func(func() bool) error {
			k, err := readKept(l.writer.conn)
			if err != nil {
				return err
			}
			k.revision = max(k.revision, revision)
			return writeKept(l.writer.conn, k)
		})
	})
}
