package store

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// undefragmentable is a log whose Defragment fails.
type undefragmentable struct {
	eventlog.Log
	err error
}

func (l undefragmentable) Defragment(context.Context, eventlog.Cleanup) error { return l.err }

// TestDefragmentCause: a refused defragmentation is not ErrUnavailable, which clients see
// as "no leader".
func TestDefragmentCause(t *testing.T) {
	for _, cause := range []error{errors.New("permission denied"), eventlog.ErrFull, eventlog.ErrClosed} {
		disk := new(memlog.Disk)
		s := openOn(t, disk, undefragmentable{disk.Open(nil), cause}, Options{})
		err := s.Defragment(t.Context())
		if !errors.Is(err, cause) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrStopped) != errors.Is(cause, eventlog.ErrClosed) {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}
