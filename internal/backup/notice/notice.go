// Package notice defines what a server reports about the origin of its data. It is apart from package
// lineage so that the health report does not link the S3 client.
package notice

import (
	"fmt"
	"time"
)

// Kind is the subject of a Notice.
type Kind string

// The kinds of notice.
const (
	OwnRestore     Kind = "restored"         // a server has restored its own backup at startup
	ForeignRestore Kind = "restored-foreign" // or that of another machine or location
	Interim        Kind = "interim-data"     // other data was served while this data was away
	Shared         Kind = "shared-location"  // another store has snapshots in the same location
	Rollback       Kind = "rollback"         // the store's own backup has writes that the data lacks
	Behind         Kind = "copy-behind"      // the backup of another copy of the data has such writes
	Unrestored     Kind = "newer-backup"     // a backup has writes that a restore at startup has missed
)

// Notice is a fact that a server reports until the operator acknowledges it.
type Notice struct {
	Kind   Kind      `json:"kind"`
	Series string    `json:"series"`           // of the other data
	Origin string    `json:"origin"`           // of that series
	Time   time.Time `json:"time,omitzero"`    // of the event
	Backup string    `json:"backup,omitempty"` // that was restored, or has the later writes
	State  time.Time `json:"state,omitzero"`   // of that backup

	// Going back to the other data discards the writes after the revision Base, which earlier releases have left 0.
	Base    int64 `json:"base_revision,omitempty"`
	Changed *int  `json:"changed_keys,omitempty"` // by those writes; only in reports

	// Only for Rollback, Behind and Unrestored.
	Revision int64 `json:"revision,omitempty"` // of that backup
	Timeline int64 `json:"timeline,omitempty"` // 0 for a snapshot
	Damaged  bool  `json:"damaged,omitempty"`  // it cannot be restored as it is

	Skipped string `json:"skipped,omitempty"` // the name of the newest snapshot that a restore has found damaged
}

// Key identifies the notice on all servers.
func (n Notice) Key() string {
	return fmt.Sprintf("%s-%s-%d", n.Kind, n.Series, max(n.Time.UnixMilli(), 0))
}

// Is reports whether both have the same Key.
func (n Notice) Is(o Notice) bool { return n.Key() == o.Key() }
