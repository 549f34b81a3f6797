package service

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/store"
)

// tapBytes is the memory for batches that are not shipped yet.
const tapBytes = 16 << 20

// Tap returns the log that the store of a new generation must use, and how it must append.
func (s *Service) Tap(log eventlog.Log, appends driver.Appends) (eventlog.Log, driver.Appends) {
	if s.logStore == nil {
		return log, appends
	}
	limit := int64(tapBytes)
	if s.MemoryBytes > 0 {
		limit = min(limit, s.MemoryBytes/32)
	}
	s.tap, s.shipping = continuous.NewTap(log, int(limit)), nil
	if appends.Pipeline == nil {
		appends.Pipeline = pipeline.Synchronous{Log: log}
	}
	appends.Pipeline = s.tap.Pipeline(appends.Pipeline) // it awaits the batches of turns, too
	return s.tap, appends
}

// Ship starts the continuous backup of the generation that was tapped last.
func (s *Service) Ship(st *store.Store, data driver.Log, sharedDatabase bool) {
	s.ofSnapshots.found.Store(false) // a database may have lost writes again
	if s.logStore == nil {
		return
	}
	dir := s.Location.Directory()
	opt := continuous.Options{
		Bucket: s.logStore, Keys: s.keys, Metrics: s.metrics, Log: s.Log, Server: s.Name + " on " + cmp.Or(s.Host.Name(), "an unknown host"),
		Interval: s.ContinuousInterval, LazyInterval: s.ContinuousLazyInterval, Retention: s.ContinuousRetention,
		Store: st, Tap: s.tap, Name: data.Name, Leads: data.Leads, Shared: s.server.IsNode || sharedDatabase, Alone: s.server.Alone,
		Aside: snapshot.Aside{Beside: dir}, DataDir: dir, Now: s.Now, Seed: s.restored.Seed, Silent: s.silent,
		Series:      func(ctx context.Context, data string) string { return s.keeper.Series(ctx, s.logStore, data) },
		Compare:     s.compareLog,
		Replaced:    s.compareReplaced,
		Held:        s.holdsTimeline,
		WasAway:     s.wasAway,
		RanHere:     s.ranHere,
		Challenged:  func(ctx context.Context) { s.answerCopies(ctx, s.logStore) },
		Discarded:   s.discarded,
		RefusePlain: func(ctx context.Context) (bool, error) { return s.refusePlain(ctx, continuousFlag) },
		CheckPeers:  s.checkPeers,
		Longest:     s.longestContinuous,
		KeepAll:     func() bool { return s.Protection.MayLack(protection.ContinuousRetention) },
		Host:        s.Host, Session: s.session, Patience: continuous.Patience(s.logStore),
	}
	if s.server.IsNode {
		name, err := os.ReadFile(filepath.Join(dir, layout.BackupID))
		opt.NodeName = string(name)
		opt.MigratedFrom = s.migratedFrom
		opt.GrewFrom = s.grewFrom
		if err != nil && !errors.Is(err, os.ErrNotExist) { // only restored nodes have one
			opt.Name = func(context.Context) (string, error) { return "", advice.Hint(err, ": fix that, and restart") }
		}
	}
	flush := make(chan struct{})
	s.flush = flush
	s.shipping = startTask(context.Background(), jobs.ContinuousBackup, func(ctx context.Context) {
		var checking sync.WaitGroup
		defer checking.Wait()
		checking.Go(s.warnIfInsideData) // the share may hang
		complete := continuous.NewShipper(opt).Run(ctx, flush)
		select {
		case <-flush:
			if !complete {
				s.Log.Error("the server stops, and the continuous backup lacks its newest changes")
			}
		default:
		}
	})
}

// StopShipping does not wait long, since a call to a network file system cannot be canceled.
func (s *Service) StopShipping() {
	s.shipping.stop()
	s.shipping.wait(2 * time.Second)
}

func (s *Service) warnIfInsideData() {
	if objstore.IsS3(s.Continuous) {
		return
	}
	if rel, err := filepath.Rel(realPath(s.DataDir), realPath(s.logStore.String())); err == nil && filepath.IsLocal(rel) {
		s.Log.Warn("the continuous backup is inside the data directory, and would be lost with it")
	}
}

// realPath resolves the symbolic links in the part of path that exists.
func realPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}
