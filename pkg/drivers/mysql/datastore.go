package mysql

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Driver is the driver of MySQL and MariaDB.
type Driver struct{}

var _ driver.Driver = Driver{}

// Schemes implements driver.Driver.
func (Driver) Schemes() []string { return []string{"mysql", "mariadb"} }

// Usage implements driver.Driver.
func (Driver) Usage() string { return "mysql://user@host/database" }

// Place implements driver.Driver.
func (d Driver) Place(url, _ string) (driver.Location, error) {
	if !Is(url) {
		return nil, errors.New("write " + d.Usage())
	}
	return Place(url), checkURL(url)
}

// HasSecret implements driver.Driver.
func (Driver) HasSecret(url string) bool {
	set, err := parseURL(url)
	return err == nil && set.password != ""
}

// Place is the URL of a database.
type Place string

var _ driver.Location = Place("")

// String implements driver.Offline.
func (p Place) String() string {
	set, err := parseURL(string(p))
	if err != nil {
		return "MySQL"
	}
	return set.shown()
}

// Directory implements driver.Offline.
func (Place) Directory() string { return "" }

// Validate implements driver.Location.
func (p Place) Validate(cfg *driver.Config) error {
	set, err := parseURL(string(p))
	if err != nil {
		return err
	}
	_, unreadable := (&connector{set: set}).config()
	return errors.Join(cfg.Cluster.CheckShared("MySQL"), unreadable, smallfile.CheckPrivate(set.file))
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
		Appends:    func(l *Log) driver.Appends { return driver.Appends{Turns: l.AppendInTurn} },
		Config:     cfg,
		Collectors: metrics(func() Stats { return server.Now().Log.(*Log).Stats() }),
	}, nil
}

var _ driver.SharedLog = (*Log)(nil)
