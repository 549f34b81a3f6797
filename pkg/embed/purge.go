package embed

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/format/pack"
	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/store"
)

// The pauses between attempts to carry out a purge.
const (
	firstPurgePause = 200 * time.Millisecond
	lastPurgePause  = 5 * time.Minute
)

// noticePurge wakes runPurges if a batch may have recorded a purge. A very large batch lists no events.
func (g *generation) noticePurge(a store.Applied) {
	isPurge := func(e *mvccpb.Event) bool { return bytes.HasPrefix(e.Kv.Key, []byte(purge.Prefix)) }
	unlisted := len(a.Events) == 0 && a.Revision > g.noticed
	g.noticed = a.Revision
	if unlisted || slices.ContainsFunc(a.Events, isPurge) {
		select {
		case g.purgeRecorded <- struct{}{}:
		default:
		}
	}
}

// runPurges removes purged values from this server's files, at its start and after each purge, until ctx ends.
func (g *generation) runPurges(ctx context.Context) {
	var state health.Purge
	earlier, _ := g.backend.purges.Load().(purge.List)
	for pause := firstPurgePause; ; {
		purges, err := g.renewPurges(ctx, earlier)
		if err == nil {
			earlier = nil
			g.backend.purges.Store(purges)
		}
		if newest := purges.Newest().Recorded; err == nil && newest > state.Done {
			state.Recorded, state.Error = newest, ""
			g.purged.Store(new(state))
			state.Copies, err = g.erase(ctx, purges)
			if err == nil {
				state.Done = newest
			}
		}
		var retry <-chan time.Time
		if err == nil {
			state.Error, pause = "", firstPurgePause
		} else if ctx.Err() == nil {
			g.backend.log.WithError(err).Warn("purged values cannot be erased yet; trying again")
			state.Error, retry = err.Error(), time.After(pause)
			pause = min(2*pause, lastPurgePause)
		}
		g.purged.Store(new(state))
		select {
		case <-g.purgeRecorded:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// renewPurges returns the data's purges. It first records the earlier ones again that a shared database has lost.
func (g *generation) renewPurges(ctx context.Context, earlier purge.List) (purge.List, error) {
	ctx = auth.Internal(ctx)
	revision, compacted := g.store.Revision()
	purges, err := g.store.Purges(ctx)
	lost := slices.DeleteFunc(earlier.Without(purges), func(p purge.Purge) bool { return p.Revision > compacted })
	if err != nil || len(lost) == 0 || g.backend.node != nil {
		return purges, err
	}
	for _, p := range lost {
		current, err := g.store.ReadTxn(ctx, p.ListCurrent())
		if err != nil {
			return nil, err
		}
		p.SpareAll(current)
		if _, err := g.store.Txn(ctx, p.Record(revision)); err != nil {
			return nil, err
		}
		g.backend.log.WithField("first-key", p.Ranges[0].From).
			Warn("the database had lost a purge, which applies again; if purged values are current again, change those objects and purge them again")
	}
	return g.store.Purges(ctx)
}

// erase carries out purges, and returns the copies of the data that may still have their values. It can be repeated.
func (g *generation) erase(ctx context.Context, purges purge.List) (map[string]string, error) {
	b := g.backend
	_, compacted := g.store.Revision()
	if err := g.store.Deleted(ctx, compacted); err != nil {
		return nil, err
	}
	history := b.history
	if blobs := b.set.place.History(); history == nil && blobs != nil { // other servers may keep one
		history = archive.New(blobs, archive.Options{Logger: b.log})
	}
	var err error
	if history != nil {
		err = history.Purge(ctx, purges)
	}
	err = cmp.Or(err, g.eraseLog(ctx, purges.Newest()))
	return copies.Purge(ctx, g.copiesDir(), purges, g.lookUp), err
}

// copiesDir is where a restore keeps the data that it replaces; empty if the server does not know.
func (g *generation) copiesDir() string {
	return cmp.Or(g.backend.set.place.Directory(), g.backend.set.DataDir)
}

// lookUp implements copies.LookUp.
func (g *generation) lookUp(ctx context.Context, key string) (served copies.Served, err error) {
	ctx = auth.Internal(ctx)
	resp, err := g.store.Range(ctx, &pb.RangeRequest{Key: []byte(key), Serializable: true})
	if err != nil {
		return served, err
	}
	if len(resp.Kvs) == 1 {
		return copies.Served{Exists: true, Value: resp.Kvs[0].Value}, nil
	}
	err = g.store.QueryHistory(ctx, func(h *pack.History) error {
		packs, err := h.Packs(0)
		if err != nil {
			return err
		}
		keys := pack.Ranges{{From: key, End: key + "\x00"}}
		return pack.Scan(ctx, packs, keys, h.Log(keys), func(string, []pack.Version) error {
			served.Deleted = true
			return nil
		})
	})
	return served, err
}

// eraseLog erases deleted records from a data directory. That reads the whole database, so a file records it.
func (g *generation) eraseLog(ctx context.Context, newest purge.Purge) error {
	dir := g.backend.set.place.Directory()
	if dir == "" {
		return nil
	}
	name, err := g.data.Name(ctx)
	if err != nil {
		return err
	}
	path, receipt := filepath.Join(dir, layout.Purged), fmt.Appendln(nil, name, newest.Recorded)
	if found, _ := os.ReadFile(path); bytes.Equal(found, receipt) { // otherwise the work is repeated
		return nil
	}
	if node, ok := g.data.(interface{ EraseApplied(context.Context) error }); ok { // driver.Log is released
		if err := node.EraseApplied(ctx); err != nil {
			return err
		}
	}
	if err := g.data.Defragment(ctx); err != nil {
		return err
	}
	g.backend.log.WithField("revision", newest.Recorded).Info("purged values were erased from the data")
	return durable.Write(path, receipt)
}

// describePurge omits the copies that the operator has deleted meanwhile.
func (g *generation) describePurge() *health.Purge {
	state := *cmp.Or(g.purged.Load(), new(health.Purge))
	state.Copies = maps.Clone(state.Copies)
	maps.DeleteFunc(state.Copies, func(path, _ string) bool { return layout.Lacks(filepath.Split(path)) })
	return &state
}
