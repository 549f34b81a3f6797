// Package datastore lets another module add a datastore: implement Driver, Place, Store
// and Log, and append the driver to drivers.All. Except for Node, the types are aliases;
// follow them to package internal/storage/driver for the contract of each method.
package datastore

import (
	"context"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

//nolint:revive // documented where they are defined
type (
	Driver        = driver.Driver
	Place         = driver.Location
	Offline       = driver.Offline
	Store         = driver.Backend
	Log           = driver.Log
	Sole          = driver.Sole
	Remote        = driver.Remote
	Config        = driver.Config
	ClusterConfig = driver.ClusterConfig
	Server        = driver.Server
	Moment        = driver.ServerState
	Phase         = driver.Phase
)

// The phases of a server, and the values and defaults of ClusterConfig.
const (
	Serving              = driver.Serving
	Reopening            = driver.Reopening
	Ended                = driver.Ended
	ClusterStateNew      = driver.ClusterStateNew
	ClusterStateExisting = driver.ClusterStateExisting
	DefaultClusterToken  = driver.DefaultClusterToken
)

// ErrConfig: the configuration cannot work. The message says what to change.
var ErrConfig = driver.ErrConfig

// ErrRemoved: the cluster has removed this node. It cannot rejoin with its data.
var ErrRemoved = raftlog.ErrRemoved

// Reclaim returns a function for space.Watch.Run that frees the log's unused space.
func Reclaim(server Server, log *logrus.Entry) func(context.Context) {
	return driver.Reclaim(server, log)
}
