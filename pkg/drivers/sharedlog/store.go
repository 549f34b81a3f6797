package sharedlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/pkg/datastore"
)

// Store is a database that several servers may use. L is the driver's log.
type Store[L interface {
	datastore.Log
	Reopen(ctx context.Context) (L, error)
}] struct {
	datastore.Remote

	First      func(ctx context.Context) (L, error) // opens the first log
	Collectors []prometheus.Collector

	// ClusterID, if set, returns the cluster ID of the data, and stores initial if the data
	// is new. Open reports the ID to Config.
	ClusterID func(log L, ctx context.Context, initial uint64) (uint64, error)
	Config    *datastore.Config
}

// Open implements datastore.Store.
func (s *Store[L]) Open(ctx context.Context, before datastore.Log) (datastore.Log, error) {
	open := s.First
	if before != nil {
		open = before.(L).Reopen
	}
	log, err := open(ctx)
	if err != nil { // log is a typed nil
		return nil, err
	}
	if s.ClusterID != nil {
		id, err := s.ClusterID(log, ctx, s.Config.NewClusterID())
		if err != nil {
			return nil, errors.Join(fmt.Errorf("read the cluster ID: %w", err), log.Close())
		}
		s.Config.ReportClusterID(id)
	}
	return log, nil
}

// Metrics implements datastore.Store.
func (s *Store[L]) Metrics() []prometheus.Collector { return s.Collectors }
