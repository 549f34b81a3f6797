package sqllog

import (
	"sync"

	"github.com/sirupsen/logrus"
)

// Latest keeps the newest configuration whose files could all be read. New connections
// use it while the files are being replaced, or after they were deleted.
type Latest[T any] struct {
	mu     sync.Mutex
	last   *T     // mu
	logged string // mu; the error that was logged
}

// Read returns the result of read or, if read fails, its last successful result. Without
// a logger, it returns the error instead.
func (l *Latest[T]) Read(read func() (*T, error), logger *logrus.Entry) (*T, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := read()
	switch {
	case err == nil:
		l.last, l.logged = c, ""
	case l.last == nil || logger == nil:
		return nil, err
	case l.logged != err.Error():
		l.logged = err.Error()
		logger.WithError(err).Warn("cannot read the files in the database's URL again; new connections use their previous content")
	}
	return l.last, nil
}
