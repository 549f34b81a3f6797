package embed

import (
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/datastore"
)

// A datastore can take two roles beyond the basic contract. keelson's own drivers declare
// theirs with a compile-time assertion. The released signatures return only the basic
// interfaces, and other modules take a role just by having its methods, so this file
// recovers the static type. Do not add a third role here: extend driver.Config instead.

// nodeOf returns b as a cluster node, or nil if the data is not replicated.
func nodeOf(b driver.Backend) datastore.Node {
	node, _ := b.(datastore.Node)
	return node
}

// sharedOf returns log as a shared log, or nil if only this server appends to it.
func sharedOf(log driver.Log) driver.SharedLog {
	shared, _ := log.(driver.SharedLog)
	return shared
}
