package service

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// FindRecoveries implements cluster.FindRecoveries. It only reads.
func (s *Service) FindRecoveries(ctx context.Context) (found []clusterspec.Side, _ error) {
	own, stores := lineage.Load(s.Location.Directory()), s.stores()
	lists, errs := make([]lineage.Records, len(stores)), make([]error, len(stores))
	var reading sync.WaitGroup
	for i, in := range stores {
		reading.Go(func() {
			var l listed
			l, errs[i] = objstore.Await(ctx, func() (listed, error) { return s.list(ctx, in) })
			lists[i] = l.records
		})
	}
	reading.Wait()
	all := lineage.Merge(lists...)
	for _, r := range slices.Backward(all) {
		isRelated := r.Lineage == own.Lineage || slices.Contains(all.Ancestry(r.Series), own.Series)
		if r.Recovery != nil && isRelated {
			found = append(found, clusterspec.Side{Name: r.Writer.Host, Recovery: r.Recovery})
		}
	}
	return found, errors.Join(errs...)
}
