package continuous

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logtest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestServerOnOlderDataNamesTheLostWrites(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "1")
	s.put("b", "2")
	s.sync()
	older := newServer(t, m, "a")
	logger, logged := logtest.NewNullLogger()
	older.Shipper.Log = logrus.NewEntry(logger)
	older.put("c", "3")
	older.sync()
	if !slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool {
		return e.Level == logrus.ErrorLevel && strings.Contains(e.Message, "restore with --timeline=1")
	}) {
		t.Error("no error names the timeline with the lost writes")
	}
	s.expect(Query{Timeline: 1}, s.live())
}

func TestCompactionDoesNotHideATakeover(t *testing.T) {
	for _, shared := range []bool{true, false} {
		m := newMemBucket()
		loser := newServer(t, m, "a")
		if loser.Shared = shared; !shared {
			loser.DataDir = t.TempDir()
		}
		loser.put("a", "1")
		loser.sync()
		winner := newServer(t, m, "a")
		winner.put("b", "1")
		winner.put("b", "2")
		winner.sync()
		loser.put("a", "2")
		expectError(t, loser.flush(), "")
		expectError(t, loser.flush(), "has taken over")
		for range 20 { // more than the tap holds
			loser.put("a", strings.Repeat("x", 1<<10))
		}
		loser.compact()
		expectError(t, loser.flush(), "has taken over")
		if !shared {
			loser.restart(loser.Options)
			loser.sync()
			loser.expectReasons(reasonFirst, reasonDiverged, reasonDiverged)
			if loser.hasLost() {
				t.Error("the record outlasts the new timeline")
			}
		}
	}
}

// slowMerge is a Bucket in which a merge never finishes.
type slowMerge struct {
	objstore.Bucket
	begun func()
}

func (b slowMerge) Create(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, "-merged-") {
		b.begun()
		<-ctx.Done()
		return ctx.Err()
	}
	return b.Bucket.Create(ctx, name, data)
}

func TestStopDuringTheFirstMergeIsComplete(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.sync()
	for range 2 { // the newest object is not merged
		s.put("a", "1")
		testaid.Must(t, s.flush())
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	finish, steps := make(chan struct{}), 0
	opt := s.Options
	opt.Bucket = slowMerge{m, sync.OnceFunc(func() { close(finish) })}
	opt.Leads = func() (bool, error) {
		select {
		case <-finish:
			if steps++; steps == 15 { // the server's patience ends
				cancel()
			}
		default:
		}
		return true, nil
	}
	opt.Interval = 10 * time.Millisecond
	s.restart(opt)
	if !s.Shipper.Run(ctx, finish) {
		t.Error("the backup has every change, but counts as incomplete")
	}
}
