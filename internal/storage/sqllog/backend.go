package sqllog

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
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

	// ClusterID, if set, returns the cluster ID of the data, and stores initial if the data
	// is new. Open reports the ID to Config.
	ClusterID func(log L, ctx context.Context, initial uint64) (uint64, error)
	// Turns, if set, returns the function that Open passes to Config.OnTurns.
	Turns func(log L) eventlog.TurnFunc
	// Rebase is the same for Config.OnRebase.
	Rebase func(log L) rebase.Func
	// Pipeline is the same for Config.OnPipeline. The batches of Turns and Rebase are then provisional.
	Pipeline func(log L) pipeline.Log
	Config   *driver.Config
}

// Open implements driver.Backend.
func (s *Store[L]) Open(ctx context.Context, before driver.Log) (driver.Log, error) {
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
	if s.Turns != nil && s.Config.OnTurns != nil {
		s.Config.OnTurns(s.Turns(log))
	}
	if s.Rebase != nil && s.Config.OnRebase != nil {
		s.Config.OnRebase(s.Rebase(log))
	}
	if s.Pipeline != nil && s.Config.OnPipeline != nil {
		s.Config.OnPipeline(s.Pipeline(log))
	}
	return log, nil
}

// Metrics implements driver.Backend.
func (s *Store[L]) Metrics() []prometheus.Collector { return s.Collectors }
