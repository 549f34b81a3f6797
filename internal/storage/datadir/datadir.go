// Package datadir is the datastore of a data directory: SQLite, for one server alone
// or for a node of a cluster (package cluster).
package datadir

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Driver is the driver of data directories.
type Driver struct{}

var _ driver.Driver = Driver{}

// Schemes implements driver.Driver.
func (Driver) Schemes() []string { return []string{"sqlite"} }

// Usage implements driver.Driver.
func (Driver) Usage() string { return "sqlite:///directory" }

// Place implements driver.Driver.
func (d Driver) Place(text, dataDir string) (driver.Location, error) {
	u, err := url.Parse("sqlite://" + strings.TrimPrefix(text[len("sqlite"):], "://"))
	if err != nil || u.User != nil || strings.ContainsAny(text, "?#") {
		return nil, errors.New("write sqlite:///directory, with nothing after it; in the directory's name write %3F for ? and %23 for #")
	}
	flag, dir := "--datastore", u.Host+u.Path
	if dir == "" {
		flag, dir = "--data-dir", dataDir
	}
	if dir == "" {
		return nil, errors.New("write " + d.Usage())
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if dataDir != "" {
		err = checkForeign(flag, dir)
	}
	return Place(dir), err
}

// HasSecret implements driver.Driver.
func (Driver) HasSecret(string) bool { return false }

// Place is a data directory.
type Place string

var _ driver.Location = Place("")

// String implements driver.Offline.
func (p Place) String() string { return string(p) }

// Directory implements driver.Offline.
func (p Place) Directory() string { return string(p) }

// Validate implements driver.Location.
func (p Place) Validate(cfg *driver.Config) error {
	_, err := cluster.Is(string(p), cfg)
	if errors.Is(err, layout.ErrRestoring) {
		return nil // an import of etcd's data resumes before Open, which reports any other case
	}
	return err
}

// Open implements driver.Location. It changes nothing until it has found that no file is lost.
// The backend's own Open then locks the directory.
func (p Place) Open(ctx context.Context, cfg *driver.Config, server driver.Server) (driver.Backend, error) {
	node, err := cluster.Is(string(p), cfg)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrConfig, err)
	}
	if joins := node && cfg.Cluster.InitialClusterState == driver.ClusterStateExisting; !joins { // else the leader sends the data
		if err := checkLost(ctx, string(p)); err != nil {
			return nil, err
		}
	}
	if err := layout.UnmarkStale(string(p)); err != nil {
		return nil, err
	}
	if node {
		return cluster.Open(ctx, string(p), cfg, server)
	}
	return newAlone(string(p), cfg, server), nil
}
