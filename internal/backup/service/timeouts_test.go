package service

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// endless is a source that never runs out of records. Close closes the channel.
type endless chan struct{}

func (endless) State() mvcc.State { return mvcc.State{} }
func (e endless) Close() error    { close(e); return nil }

func (endless) Records(_ context.Context, fn func(*eventlog.Record) error) (err error) {
	for err == nil {
		err = fn(new(eventlog.Record))
	}
	return err
}

func TestHungSnapshotReleasesExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		closed := make(endless)
		err := newRelay(ctx, closed).Records(ctx, func(*eventlog.Record) error { <-closed; return nil })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the incomplete snapshot ends with %v", err)
		}
	})
}

func TestHungRestoreIsLoggedAndStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, hook := test.NewNullLogger()
		var s Service
		s.Log = logrus.NewEntry(logger)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := s.awaitRestore(ctx, func(context.Context) error { <-t.Context().Done(); return nil })
		if err == nil || !testaid.HasLine(hook, "still waiting") {
			t.Errorf("%v, after %d log lines", err, len(hook.AllEntries()))
		}
	})
}

type hungPlace struct {
	objstore.Store
	until <-chan struct{}
}

func (h hungPlace) List(context.Context, string) ([]string, error) { <-h.until; return nil, nil }

func TestHungLocationDoesNotStopTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := &location{store: hungPlace{until: t.Context().Done()}}
		g := plainGuard{snapshotDirFlag: hung, continuousFlag: {store: objstore.Directory(t.TempDir())}}
		if _, err := g.refusePlain(t.Context(), continuousFlag, past{encrypted: true}); !errors.Is(err, errNoAnswer) {
			t.Errorf("while it may have encrypted backups: %v", err)
		}
		_, err := g.refusePlain(t.Context(), continuousFlag, past{})
		testaid.Must(t, err)
		hung.found.Store(foundPlain)
		_, err = g.refusePlain(t.Context(), continuousFlag, past{encrypted: true})
		testaid.Must(t, err)
	})
}
