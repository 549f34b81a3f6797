package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// purgeCopies is the state of the purges beside the backups. They are found in the listings that the lineage
// needs anyway, so an idle server makes no requests for them. FindPurges and KeepPurges are for one goroutine.
type purgeCopies struct {
	listed chan struct{} // 1 buffered
	reader ledger.Reader
	sent   map[objstore.Store][]ledger.Object // stored, but in no listing yet
}

func newPurgeCopies(keys agekey.Keys) purgeCopies {
	return purgeCopies{listed: make(chan struct{}, 1), reader: ledger.Reader{Keys: keys}, sent: make(map[objstore.Store][]ledger.Object)}
}

func (c *purgeCopies) noteListing() {
	select {
	case c.listed <- struct{}{}:
	default:
	}
}

// Listed receives when FindPurges or KeepPurges may have new work.
func (s *Service) Listed() <-chan struct{} { return s.purges.listed }

// FindPurges returns the purges beside the backups that the data with this name lacks. predates reports whether
// that data may be older than a time.
func (s *Service) FindPurges(ctx context.Context, data string, have purge.List, predates func(time.Time) bool) (lost purge.List, _ error) {
	known := make(map[string]bool)
	for _, p := range have {
		known[p.ID()] = true
	}
	var failed error
	for _, in := range s.stores() {
		objects := slices.DeleteFunc(ledger.Objects(s.keeper.Names(in)), func(o ledger.Object) bool { return known[o.ID] })
		if len(objects) == 0 || !s.keeper.HasRead(in, data) {
			continue
		}
		c, own := s.keeper.Catalog()
		objects = slices.DeleteFunc(objects, func(o ledger.Object) bool {
			presumed := c.MayContinue(own, o.Series, o.Requested()) && predates(o.Requested())
			return !presumed && !c.Inherits(own, o.Series, o.Requested())
		})
		found, err := s.purges.reader.Read(ctx, in, objects, have)
		lost, failed = append(lost, found...), errors.Join(failed, err)
	}
	return lost.Without(have), failed
}

// KeepPurges stores the purges of the data with this name in each backup location that lacks them.
func (s *Service) KeepPurges(ctx context.Context, data string, purges purge.List) (failed error) {
	if len(purges) == 0 {
		return nil
	}
	for _, in := range s.stores() {
		if err := s.keepPurgesIn(ctx, in, data, purges); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", in, err))
		}
	}
	return failed
}

func (s *Service) keepPurgesIn(ctx context.Context, in objstore.Store, data string, purges purge.List) error {
	series, err := ledger.Briefly(ctx, func(ctx context.Context) (string, error) { return s.keeper.Series(ctx, in, data), nil })
	if err != nil {
		return err
	}
	listed, sent := ledger.Objects(s.keeper.Names(in)), s.purges.sent
	sent[in] = slices.DeleteFunc(sent[in], func(o ledger.Object) bool { return slices.Contains(listed, o) })
	for _, p := range purges {
		o := ledger.ObjectOf(series, p, s.keys)
		if slices.Contains(listed, o) || slices.Contains(sent[in], o) {
			continue
		}
		_, err := ledger.Briefly(ctx, func(ctx context.Context) (any, error) { return nil, s.putPurge(ctx, in, o, p, listed) })
		if errors.Is(err, fs.ErrNotExist) { // such a directory has no backups either
			return nil
		}
		if err != nil {
			return err
		}
		sent[in] = append(sent[in], o)
	}
	return nil
}

// putPurge stores o, and deletes the listed copies that it replaces.
func (s *Service) putPurge(ctx context.Context, in objstore.Store, o ledger.Object, p purge.Purge, listed []ledger.Object) error {
	flag := continuousFlag
	if in == s.snapshotStore {
		flag = snapshotDirFlag
	}
	if _, err := s.refusePlain(ctx, flag); err != nil {
		return err
	}
	if err := s.checkPeers(ctx); err != nil {
		return err
	}
	if err := o.Put(ctx, in, p, s.keys); err != nil {
		return err
	}
	c, _ := s.keeper.Catalog()
	for _, old := range listed {
		exposed := old.Series == o.Series && old.Keys == ledger.Plain
		obsolete := exposed || !c.Of(old.Series).Exists()
		if old.ID == o.ID && obsolete {
			_ = in.Delete(ctx, old.Name()) // the backups report a location that refuses this
		}
	}
	return nil
}
