package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
)

// Purge says how far a server has carried out the purges of its data. Revisions name them.
type Purge struct {
	Recorded int64             `json:"recorded,omitempty"` // the newest that it knows of
	Done     int64             `json:"done,omitempty"`     // the newest whose values have left its data and history
	Error    string            `json:"error,omitempty"`    // of the last attempt
	Copies   map[string]string `json:"copies,omitempty"`   // the paths that may still have such values, with the reason
}

// hide removes the paths, for a tenant.
func (p *Purge) hide() {
	const hidden = "only the root role sees the reason"
	if p.Error != "" {
		p.Error = hidden
	}
	if len(p.Copies) > 0 {
		p.Copies = map[string]string{"a copy of the data": hidden}
	}
}

// PurgeState sums up the servers' progress. A later constant outranks an earlier one.
type PurgeState int

// The states.
const (
	PurgeSettled PurgeState = iota // done, except on nodes that must first return or be upgraded
	PurgeBlocked                   // a server needs the operator
	PurgeRunning
)

// Unpurged lists where the values of the purge at a revision may remain.
func (r *Report) Unpurged(revision int64) (all []Problem, state PurgeState) {
	for i := range r.Nodes {
		n := &r.Nodes[i]
		add := func(s PurgeState, text, next string) {
			state = max(state, s)
			all = append(all, Problem{Code: "purge", Node: n.Label(), Text: text, Next: next})
		}
		switch p := n.Purge; {
		case p != nil && p.Done >= revision:
			for _, path := range slices.Sorted(maps.Keys(p.Copies)) {
				add(PurgeBlocked, fmt.Sprintf("On %s, %s may still have purged values: %s.", n.Label(), path, p.Copies[path]),
					"Take what you need from that copy, and delete it.")
			}
		case r.shared() && (p == nil || !n.Serving): // the other instances erase the database
		case !n.Serving:
			add(PurgeSettled, n.Label()+" is not serving, and may still have purged values.", "It erases them when it returns.")
		case p == nil:
			add(PurgeSettled, n.Label()+" runs an earlier release, and still has purged values.", "Upgrade it, and it erases them.")
		case p.Error != "" && p.Recorded >= revision:
			add(PurgeBlocked, fmt.Sprintf("%s cannot erase purged values: %s.", n.Label(), p.Error), "Fix the cause. The server keeps trying.")
		default:
			add(PurgeRunning, n.Label()+" is erasing purged values.", "This clears by itself.")
		}
	}
	return all, state
}

func (r *Report) judgePurges() {
	var newest int64
	for _, n := range r.Nodes {
		if n.Purge != nil {
			newest = max(newest, n.Purge.Recorded)
		}
	}
	if newest == 0 {
		return
	}
	remains, _ := r.Unpurged(newest)
	for _, p := range remains {
		r.warn(p.Code, nil, p.Text, p.Next)
	}
}

// databaseRemains says what only the operator of a database can erase. MySQL's OPTIMIZE TABLE can lose rows.
var databaseRemains = map[string]string{
	"postgres": "PostgreSQL's dead rows, WAL, standbys and backups. Only its operator can erase these, starting with VACUUM FULL on keelson's tables",
	"mysql":    "MySQL's free pages, redo, undo and binary logs, replicas and backups. Only its operator can erase these, starting with ALTER TABLE … FORCE, ALGORITHM=COPY on keelson's tables",
}

// BeyondPurge lists the places that a purge at the time of the report does not reach.
func (r *Report) BeyondPurge() (places []string) {
	retentions := make(map[string]time.Duration)
	add := func(n *Node, kind string, s Storage) {
		if s.Location != "" {
			kind += " in " + s.Location
		}
		if len(r.Nodes) > 1 && strings.HasPrefix(s.Location, "/") {
			kind += " on " + n.Label()
		}
		if s.Versioned || s.Undeletable {
			kind += " (that storage also keeps expired backups)"
		}
		retentions[kind] = max(retentions[kind], seconds(s.RetentionSeconds))
	}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if n.Backup != nil {
			add(n, "the snapshots", n.Backup.Storage)
		}
		if n.Continuous != nil {
			add(n, "the continuous backup", n.Continuous.Storage)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(retentions)) {
		when := "at an unknown time"
		if kept := retentions[place]; kept > 0 {
			when = fmt.Sprintf("in about %s (%s), if backups continue there", units.Span(kept), r.Time.Add(kept).Local().Format(time.RFC3339))
		}
		places = append(places, place+", where they expire "+when)
	}
	if r.shared() {
		places = append(places, cmp.Or(databaseRemains[r.Datastore], databaseRemains["mysql"]))
	}
	return append(places,
		"snapshots that were saved by hand, or before a move, import or reset, which never expire",
		"the watch cache of kube-apiserver, until it restarts",
		"current objects, as in kubectl's last-applied-configuration annotation or a Helm release")
}
