package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
)

// Request selects a state among backups.
type Request struct {
	continuous.Query
	Store    lineage.Record // from Catalog.Choose
	AnyStore bool           // the only store that has snapshots, in place of Store
	Writer   lineage.Writer

	// KeepLog requires the state of the continuous backup, if there is one, even if a snapshot is newer.
	KeepLog bool
}

// IsExact reports whether only a continuous backup can have the state.
func (r Request) IsExact() bool { return r.Revision != 0 || r.Timeline != 0 }

// Picked is a state of the continuous backup, or a snapshot. With KeepLog it can be both, and the snapshot is then newer.
type Picked struct {
	State   *continuous.Source
	File    string
	Ignored lineage.Timeline // the last timeline, if it was passed over as another store's; also set with an error
}

// The reasons why no backup fits a request.
var (
	ErrNeedsLog = errors.New("--revision and --timeline need a continuous backup")
	ErrTooEarly = errors.New("no backup has data from that time or earlier")
)

// RivalError means that only the operator can choose between two snapshots.
type RivalError struct {
	Newest, Rival         inventory.Snapshot
	NewestFile, RivalFile string
}

func (e *RivalError) Error() string {
	return fmt.Sprintf("%s has the highest revision, but %s was made later", e.NewestFile, e.RivalFile)
}

func (b *Backups) rivalError(newest, rival inventory.Snapshot) error {
	return &RivalError{Newest: newest, Rival: rival, NewestFile: b.Files[newest], RivalFile: b.Files[rival]}
}

// CheckRival returns a RivalError if the snapshots of a store have two histories.
func (b *Backups) CheckRival(store lineage.Record) error {
	if newest, rival := b.Snapshot(store, time.Time{}); rival.ID != "" {
		return b.rivalError(newest, rival)
	}
	return nil
}

// IsNewer reports whether a snapshot is newer than a state of the continuous backup.
func IsNewer(s inventory.Snapshot, state *continuous.Source) bool {
	return s.Revision > state.State().Revision && !s.Time.Before(state.Time)
}

// Pick returns the newer of a store's snapshot and continuous backup.
func (b *Backups) Pick(ctx context.Context, r Request) (p Picked, err error) {
	p, err = b.readLog(ctx, r)
	if err != nil && (r.IsExact() || r.KeepLog || !errors.Is(err, continuous.ErrOutside)) {
		return p, err
	}
	best, rival := b.newestSnapshot(r)
	if state := p.State; state != nil {
		if r.IsExact() || rival.ID != "" || !IsNewer(best, state) {
			return p, nil
		}
		if !r.KeepLog {
			_ = state.Close() // a temporary file
			p.State = nil
		}
	}
	switch {
	case r.IsExact():
		return p, ErrNeedsLog
	case rival.ID != "":
		return p, b.rivalError(best, rival)
	case best.ID == "":
		return p, ErrTooEarly
	}
	p.File = b.Files[best]
	return p, nil
}

// readLog returns no state if the continuous backup has nothing of the store.
func (b *Backups) readLog(ctx context.Context, r Request) (p Picked, err error) {
	if b.Log == nil {
		return p, nil
	}
	own, last := b.TimelineOf(r.Store)
	if !last && !r.KeepLog && r.Store.Exists() && len(b.Timelines) > 0 && !r.IsExact() {
		other := b.Timelines[len(b.Timelines)-1]
		if r.At.IsZero() || b.Relation(r.Writer, other.Series) != lineage.Own {
			p.Ignored = other
			if own.Number == 0 {
				return p, nil
			}
			r.Timeline = own.Number
		}
	}
	p.State, err = b.Log.Read(ctx, r.Query)
	if err == nil && r.KeepLog {
		b.Log.WarnOfSnapshots(p.State)
	}
	return p, err
}

func (b *Backups) newestSnapshot(r Request) (newest, rival inventory.Snapshot) {
	if !r.AnyStore {
		return b.Snapshot(r.Store, r.At)
	}
	newest, rival = b.Inventory.Until(r.At).Newest()
	if only := b.Choose(lineage.Writer{}); rival.ID != "" && only.Seq > 0 && len(only.Rivals) == 0 { // one store, before and after a restore
		return b.Snapshot(only.Record, r.At)
	}
	return newest, rival
}
