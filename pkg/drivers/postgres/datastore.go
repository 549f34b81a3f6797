package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Driver is the driver of PostgreSQL.
type Driver struct{}

var _ driver.Driver = Driver{}

// Schemes implements driver.Driver.
func (Driver) Schemes() []string { return []string{"postgres", "postgresql"} }

// Usage implements driver.Driver.
func (Driver) Usage() string { return "postgres://user@host/database" }

// Place implements driver.Driver.
func (d Driver) Place(url, _ string) (driver.Location, error) {
	if !libpq.Is(url) {
		return nil, errors.New("write " + d.Usage())
	}
	return Place(url), CheckURL(url)
}

// HasSecret implements driver.Driver.
func (Driver) HasSecret(url string) bool {
	u, err := libpq.Parse(url)
	return err == nil && u.HasSecret()
}

// Place is the URL of a schema in a database.
type Place string

var _ driver.Location = Place("")

// String implements driver.Offline.
func (p Place) String() string {
	u, err := libpq.Parse(string(p))
	if err != nil {
		return "PostgreSQL"
	}
	return u.String()
}

// Directory implements driver.Offline.
func (Place) Directory() string { return "" }

// Validate implements driver.Location.
func (p Place) Validate(cfg *driver.Config) error {
	u, err := libpq.Parse(string(p))
	if err != nil {
		return err
	}
	return errors.Join(cfg.Cluster.CheckShared("PostgreSQL"), u.CheckPrivate())
}

// Open implements driver.Location.
func (p Place) Open(_ context.Context, cfg *driver.Config, server driver.Server) (driver.Backend, error) {
	return &sqllog.Store[*Log]{
		First: func(ctx context.Context) (*Log, error) {
			return Open(ctx, Options{URL: string(p), Logger: cfg.Logger, Actions: cfg.Actions})
		},
		ClusterID: func(l *Log, ctx context.Context, initial uint64) (uint64, error) {
			return l.core.ClusterID(ctx, initial)
		},
		Appends: func(l *Log) driver.Appends {
			p := l.pipeline()
			return driver.Appends{Turns: p.SendInTurn, Rebased: p.SendRebased, Pipeline: p}
		},
		Config:     cfg,
		Collectors: metrics(func() Stats { return server.Now().Log.(*Log).Stats() }),
	}, nil
}

var _ driver.SharedLog = (*Log)(nil)
