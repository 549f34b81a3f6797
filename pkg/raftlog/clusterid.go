package raftlog

import "context"

// StoredClusterID returns the cluster ID in the database, or 0. A cluster that grew from a
// single server shows clients that server's ID, which reaches the other nodes with the
// database. Nodes identify each other by Identity.Cluster, since many single servers have
// the same ID.
func (l *Log) StoredClusterID(ctx context.Context) (uint64, error) { return l.local.ClusterID(ctx, 0) }
