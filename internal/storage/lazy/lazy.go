// Package lazy recognizes the records that an idle Kubernetes cluster writes all day: lease
// renewals, Events and their bookkeeping. They may wait longer than others for the database, for
// the continuous backup and, with --lazy-sync, for the disk. All other records are ordinary.
package lazy

import (
	"bytes"

	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/eventlog"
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
		return archive.IsNoise(r.Key) || bytes.HasPrefix(r.Key, []byte("/registry/peerserverleases/")) || string(r.Key) == "compact_rev_key" ||
			isHeartbeat(r)
	default:
		return false
	}
}

// isHeartbeat recognizes a lease or an Event below any --etcd-prefix. The key alone could belong to
// another application, or to a namespace named events, so the value must name the type.
func isHeartbeat(r *eventlog.Record) bool {
	typed, ok := bytes.CutPrefix(r.Value, []byte("k8s\x00"))
	return ok && (bytes.HasPrefix(typed, []byte("\n\x1f\n\x16coordination.k8s.io/v1\x12\x05Lease")) ||
		bytes.HasPrefix(typed, []byte("\n\x0b\n\x02v1\x12\x05Event")) ||
		r.Lease != 0 && (bytes.Contains(r.Key, []byte("/masterleases/")) || bytes.Contains(r.Key, []byte("/peerserverleases/"))))
}
