package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/libpq"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// Driver is the driver of PostgreSQL.
type Driver struct{}

var _ datastore.Driver = Driver{}

// Schemes implements datastore.Driver.
func (Driver) Schemes() []string { return []string{"postgres", "postgresql"} }

// Usage implements datastore.Driver.
func (Driver) Usage() string { return "postgres://user@host/database" }

// Place implements datastore.Driver.
func (d Driver) Place(url, _ string) (datastore.Place, error) {
	if !libpq.Is(url) {
		return nil, errors.New("write " + d.Usage())
	}
	return Place(url), CheckURL(url)
}

// HasSecret implements datastore.Driver.
func (Driver) HasSecret(url string) bool {
	u, err := libpq.Parse(url)
	return err == nil && u.HasSecret()
}

// Place is the URL of a schema in a database.
type Place string

var _ datastore.Place = Place("")

// String implements datastore.Offline.
func (p Place) String() string {
	u, err := libpq.Parse(string(p))
	if err != nil {
		return "PostgreSQL"
	}
	return u.String()
}

// Directory implements datastore.Offline.
func (Place) Directory() string { return "" }

// Validate implements datastore.Place.
func (Place) Validate(cfg *datastore.Config) error { return cfg.Cluster.CheckShared("PostgreSQL") }

// Open implements datastore.Place.
func (p Place) Open(_ context.Context, cfg *datastore.Config, server datastore.Server) (datastore.Store, error) {
	return &sharedlog.Store[*Log]{
		First:      func(ctx context.Context) (*Log, error) { return Open(ctx, Options{URL: string(p), Logger: cfg.Logger}) },
		ClusterID:  (*Log).clusterID,
		Config:     cfg,
		Collectors: metrics(func() Stats { return server.Now().Log.(*Log).Stats() }),
	}, nil
}

var _ datastore.Log = (*Log)(nil)
