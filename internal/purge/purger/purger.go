package purger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/store"
)

// The pauses between attempts to carry out a purge.
var backoff = jobs.Backoff{First: 200 * time.Millisecond, Last: 5 * time.Minute}

const lastSavePause = 15 * time.Second // while only the record is missing, which is cheap to repeat

// Purger keeps the purges of a generation in force, and carries them out. ledger.go has the first of these two jobs.
type Purger struct {
	server *Server
	data   driver.Log
	store  *store.Store // set by Loaded

	eraseApplied func(context.Context) error // nil unless the server is a node

	ledger  purge.Ledger
	wake    chan struct{} // has room for one
	started chan struct{} // closed once the ledger has what was stored beside the data
	noticed int64         // the last revision that Notice has seen; the committer's

	report  atomic.Pointer[health.Purge]
	revived atomic.Pointer[map[string]bool] // the keys whose current value is purged

	mu     sync.Mutex
	erased map[string]int64 // mu; see purge.State

	// These belong to Run.
	name     string // of the data
	base     int64  // the revision at the start; no lost purge covers a later write
	local    ledger.Local
	loaded   bool       // local has been read
	informed bool       // most nodes have said which purges they know
	lost     purge.List // to be renewed, unless they turn out to be in force
	done     purge.List // carried out
	oldest   *time.Time // see predates
	state    health.Purge
}

// NewPurger returns the purger of the generation that has opened data.
func (s *Server) NewPurger(data driver.Opened) *Purger {
	p := &Purger{
		server: s, data: data.Log, eraseApplied: data.EraseApplied,
		wake: make(chan struct{}, 1), started: make(chan struct{}), erased: make(map[string]int64),
	}
	p.report.Store(new(health.Purge))
	p.revived.Store(new(map[string]bool))
	return p
}

// Ledger is for store.Options.Purges.
func (p *Purger) Ledger() *purge.Ledger { return &p.ledger }

// Loaded hands over the generation's store, before that runs.
func (p *Purger) Loaded(s *store.Store) {
	p.store = s
	p.base, _ = s.Revision()
}

func (p *Purger) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Notice wakes Run if a batch may have recorded a purge, or replaced a purged value. A very large batch lists no events.
func (p *Purger) Notice(a store.Applied) {
	if len(a.Events) == 0 && a.Revision > p.noticed {
		p.signal()
	}
	p.noticed = a.Revision
	revived := *p.revived.Load()
	for _, e := range a.Events {
		if bytes.HasPrefix(e.Kv.Key, []byte(purge.Prefix)) {
			p.ledger.Offer(purge.DecodeAll(e.Kv)...) // the next batch may delete it
			p.signal()
		} else if revived[string(e.Kv.Key)] {
			p.signal()
		}
	}
}

// Run works at the server's start, after each purge and after each listing of the backups, until ctx ends.
func (p *Purger) Run(ctx context.Context) {
	ctx = auth.Internal(ctx)
	for p.catchUp(ctx) != nil {
		if !jobs.Sleep(ctx, time.Second) {
			return
		}
	}
	var limit jobs.Limiter
	for pause := backoff.First; ; {
		var retry <-chan time.Time
		if err := p.work(ctx); err != nil {
			if hasPurges := len(p.server.known) > 0; hasPurges && ctx.Err() == nil && limit.Allow(err.Error(), time.Hour) {
				p.server.Log.WithError(err).Warn("a purge is not complete yet; trying again")
			}
			if p.state.Unsaved != "" && p.state.Error == "" {
				pause = min(pause, lastSavePause)
			}
			retry, pause = time.After(pause), backoff.After(pause)
		} else {
			pause = backoff.First
			if p.state.Past.Count > 0 { // the history expires
				retry = time.After(backoff.Last)
			}
		}
		p.report.Store(new(p.state))
		select {
		case <-p.wake:
		case <-p.server.Backups.Listed():
		case <-retry:
		case <-ctx.Done():
			p.saveAtStop(context.WithoutCancel(ctx))
			return
		}
	}
}

// saveAtStop is the last chance for a server whose data does not outlive it.
func (p *Purger) saveAtStop(ctx context.Context) {
	if p.state.Unsaved == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	if err := p.server.Backups.KeepPurges(ctx, p.name, p.server.known); err != nil {
		p.server.Log.WithError(err).Warn("the backups lack the record of a purge")
	}
}

// work does all steps that are due. Each can be repeated, and none that fails holds up the others.
func (p *Purger) work(ctx context.Context) error {
	renewErr := p.reapply(ctx)
	purges, err := p.store.Purges(ctx)
	if err != nil {
		return err
	}
	same := func(a, b purge.Purge) bool { return a.Recorded == b.Recorded && a.Time.Equal(b.Time) }
	isNew := !slices.EqualFunc(purges, p.done, same)
	if isNew {
		p.state.Recorded, p.state.Error = purges.Newest().Recorded, ""
	}
	if isNew || p.state.Current.Count+p.state.Past.Count > 0 {
		err = p.findRevived(ctx, purges)
	}
	p.report.Store(new(p.state))
	saveErr := p.save(ctx, purges)
	p.state.Unsaved = oneLine(saveErr)
	if isNew {
		err = errors.Join(err, p.carryOut(ctx, purges))
		p.state.Error = oneLine(err)
	}
	if isNew && err == nil {
		p.done, p.state.Done = purges, p.state.Recorded
		p.announce(ctx)
	}
	return errors.Join(renewErr, saveErr, err)
}

func oneLine(err error) string {
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// findRevived notes the keys that have a purged value again.
func (p *Purger) findRevived(ctx context.Context, purges purge.List) error {
	var current, former health.Revived
	watched := make(map[string]bool)
	err := p.scan(ctx, purges.RevivedRanges(), func(key string, versions []pack.Version) {
		isRevived := func(v pack.Version) bool {
			return v.Thinned == 0 && !v.Is(pack.Deleted) && purges.Revived(key, v.Revision)
		}
		last := versions[len(versions)-1]
		mayKeep := !last.Is(pack.Deleted) && purges.Revived(key, purge.AnyVersion)
		if isRevived(last) {
			current.Add(key)
			watched[key] = true
		} else if mayKeep || slices.ContainsFunc(versions, isRevived) {
			former.Add(key)
		}
	})
	if err != nil {
		return err
	}
	p.state.Current, p.state.Past = current, former
	if before := p.revived.Swap(&watched); !maps.Equal(*before, watched) {
		p.signal() // a key may have changed before Notice watched it
	}
	return nil
}

// carryOut removes purged values from this server's files, and notes the copies of the data that may still have some.
func (p *Purger) carryOut(ctx context.Context, purges purge.List) error {
	err := p.erase(ctx, purges)
	p.searchCopies(ctx, purges)
	return err
}

// erase removes purged values from the history and the log.
func (p *Purger) erase(ctx context.Context, purges purge.List) error {
	_, compacted := p.store.Revision()
	if err := p.store.Deleted(ctx, compacted); err != nil {
		return err
	}
	history := p.server.History
	if blobs := p.server.Place.History(); history == nil && blobs != nil { // other servers may keep one
		history = archive.New(blobs, archive.Options{Logger: p.server.Log})
	}
	var err error
	if history != nil {
		err = history.Purge(ctx, purges)
	}
	return cmp.Or(err, p.eraseLog(ctx, purges.Newest())) // a damaged history must not keep values in the log
}

// copiesDir is where a restore keeps the data that it replaces; empty if the server does not know.
func (p *Purger) copiesDir() string {
	return cmp.Or(p.server.Place.Directory(), p.server.DataDir)
}

// lookUp implements copies.LookUp.
func (p *Purger) lookUp(ctx context.Context, key string) (served copies.Served, err error) {
	ctx = auth.Internal(ctx)
	resp, err := p.store.Range(ctx, &pb.RangeRequest{Key: []byte(key), Serializable: true})
	if err != nil {
		return served, err
	}
	if len(resp.Kvs) == 1 {
		return copies.Served{Exists: true, Value: resp.Kvs[0].Value}, nil
	}
	err = p.scan(ctx, pack.Ranges{{From: key, End: key + "\x00"}}, func(string, []pack.Version) { served.Deleted = true })
	return served, err
}

// scan calls fn with the versions of each key, from the indexes of the history and the log.
func (p *Purger) scan(ctx context.Context, keys pack.Ranges, fn func(string, []pack.Version)) error {
	if len(keys) == 0 {
		return nil
	}
	return p.store.QueryHistory(ctx, func(h *pack.History) error {
		packs, err := h.Packs(0)
		if err != nil {
			return err
		}
		return pack.Scan(ctx, packs, keys, h.Log(keys), func(key string, versions []pack.Version) error {
			if len(versions) > 0 {
				fn(key, versions)
			}
			return nil
		})
	})
}

// eraseLog erases deleted records from a data directory. That reads the whole database, so a file records it.
func (p *Purger) eraseLog(ctx context.Context, newest purge.Purge) error {
	dir := p.server.Place.Directory()
	if dir == "" {
		return nil
	}
	name, err := p.data.Name(ctx)
	if err != nil {
		return err
	}
	path, receipt := filepath.Join(dir, layout.Purged), fmt.Appendln(nil, name, newest.Recorded)
	if found, _ := os.ReadFile(path); bytes.Equal(found, receipt) { // otherwise the work is repeated
		return nil
	}
	if p.eraseApplied != nil {
		if err := p.eraseApplied(ctx); err != nil {
			return err
		}
	}
	if err := p.data.Defragment(ctx, eventlog.Erase); err != nil {
		return err
	}
	p.server.Log.WithField("revision", newest.Recorded).Info("purged values were erased from the data")
	return durable.Write(path, receipt)
}

// Describe returns the state of the purges for the health report. It omits the copies that the operator has deleted meanwhile.
func (p *Purger) Describe() *health.Purge {
	state := *p.report.Load()
	state.Erased = p.noteErased(nil)
	state.Copies = maps.Clone(state.Copies)
	maps.DeleteFunc(state.Copies, func(path, _ string) bool { return filepath.IsAbs(path) && layout.Lacks(filepath.Split(path)) })
	return &state
}
