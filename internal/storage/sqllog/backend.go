package sqllog

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Store is a database that several servers may use. L is the driver's log.
type Store[L interface {
	driver.Log
	Reopen(ctx context.Context) (L, error)
}] struct {
	driver.Remote

	First      func(ctx context.Context) (L, error) // opens the first log
	Collectors []prometheus.Collector

	// ClusterID returns the cluster ID of the data, and stores initial if the data is new.
	ClusterID func(log L, ctx context.Context, initial uint64) (uint64, error)
	Appends   func(log L) driver.Appends
	Config    *driver.Config
}

// Open implements driver.Backend.
func (s *Store[L]) Open(ctx context.Context, before driver.Log) (driver.Opened, error) {
	open := s.First
	if before != nil {
		open = before.(L).Reopen
	}
	log, err := open(ctx)
	if err != nil {
		return driver.Opened{}, err
	}
	id, err := s.ClusterID(log, ctx, s.Config.NewClusterID())
	if err != nil {
		return driver.Opened{}, errors.Join(fmt.Errorf("read the cluster ID: %w", err), log.Close())
	}
	return driver.Opened{Log: log, Appends: s.Appends(log), ClusterID: id}, nil
}

// Metrics implements driver.Backend.
func (s *Store[L]) Metrics() []prometheus.Collector { return s.Collectors }
