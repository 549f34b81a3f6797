// Package lazy recognizes the records that an idle Kubernetes cluster writes all day: lease
// renewals, Events and their bookkeeping. They may wait longer than others for the database, for
// the continuous backup and, with --lazy-sync, for the disk. All other records are ordinary.
package lazy

import (
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

// All reports whether none of the records is ordinary.
func All(records []eventlog.Record) bool {
	for i := range records {
		if !Record(&records[i]) {
			return false
		}
	}
	return true
}

// Record reports whether an idle cluster writes such a record periodically, and a restore can do
// without it. A node's status is not lazy: its heartbeat looks like any other change of the node.
func Record(r *eventlog.Record) bool {
	switch r.Kind {
	case eventlog.KindLeaseGrant, eventlog.KindLeaseRevoke, eventlog.KindLogin, eventlog.KindCompact:
		return true
	case eventlog.KindPut, eventlog.KindDelete:
		return kubemeta.IsHeartbeat(r.Key, r.Value, r.Lease != 0) || string(r.Key) == "compact_rev_key"
	default:
		return false
	}
}
