// Package memory is a datastore that keeps nothing: for the tests and the CI of programs
// that need an etcd for a moment. It is the smallest datastore, and so the example for a
// new one.
//
// This package is not a stable API: see package embed.
package memory

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Driver is the driver of data in memory.
type Driver struct{}

var _ driver.Driver = Driver{}

// Schemes implements driver.Driver.
func (Driver) Schemes() []string { return []string{"memory"} }

// Usage implements driver.Driver.
func (Driver) Usage() string { return "memory (nothing is kept)" }

// Place implements driver.Driver.
func (Driver) Place(url, _ string) (driver.Location, error) {
	if _, rest, _ := strings.Cut(url, "://"); rest != "" {
		return nil, errors.New("write memory and nothing more: data in memory has no name, and no other server can use it")
	}
	return place{}, nil
}

// HasSecret implements driver.Driver.
func (Driver) HasSecret(string) bool { return false }

// place is the memory of this process.
type place struct{}

// String implements driver.Offline.
func (place) String() string { return "memory" }

// Directory implements driver.Offline.
func (place) Directory() string { return "" }

// Source implements driver.Offline.
func (place) Source(context.Context, driver.SourceOptions) (snapshot.Source, error) {
	return nil, errors.New("--datastore=memory cannot be read from outside: only the running server has the data; name the server instead, such as http://127.0.0.1:2379")
}

// Check implements driver.Offline.
func (place) Check(context.Context, check.Progress) (*check.Report, error) {
	return nil, errors.New("--datastore=memory cannot be checked: only the running server has the data")
}

// History implements driver.Offline.
func (place) History() archive.Blobs { return nil }

// Target implements driver.Offline.
func (place) Target(*driver.Config, bool) (datalog.Target, error) {
	return nil, errors.New("--datastore=memory cannot be a target: only the running server has the data; use keelson export to write into that server")
}

// Validate implements driver.Location.
func (place) Validate(cfg *driver.Config) error {
	if c := &cfg.Cluster; c.InitialCluster != "" || c.ForceNewCluster || len(c.FlagsForNodes()) > 0 {
		return errors.New("--datastore=memory is for one server alone: remove the flags of cluster nodes, or --datastore=memory")
	}
	return nil
}

// Open implements driver.Location.
func (place) Open(_ context.Context, cfg *driver.Config, _ driver.Server) (driver.Backend, error) {
	cfg.Logger.Warn("the data is only in memory and is lost when this server exits; to keep data, remove --datastore=memory")
	id := eventlog.NewBatchID()
	return &store{name: hex.EncodeToString(id[:8])}, nil
}

// store is the memory of one server.
type store struct {
	driver.Remote
	disk memlog.Disk
	name string
}

// Open implements driver.Backend.
func (s *store) Open(context.Context, driver.Log) (driver.Opened, error) {
	return driver.Opened{Log: log{Log: s.disk.Open(nil), name: s.name}}, nil
}

// log is a log that does not fail.
type log struct {
	*memlog.Log
	driver.Sole
	name string
}

// Failed implements driver.Log.
func (log) Failed() <-chan struct{} { return nil }

// Err implements driver.Log.
func (log) Err() error { return nil }

// Reopens implements driver.Log.
func (log) Reopens(error) bool { return false }

// Name implements driver.Log.
func (l log) Name(context.Context) (string, error) { return l.name, nil }
