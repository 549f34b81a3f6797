package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/units"
)

// Purge says how far a server has carried out the purges of its data. Revisions name them.
type Purge struct {
	Recorded int64             `json:"recorded,omitempty"` // the newest that it knows of
	Done     int64             `json:"done,omitempty"`     // the newest whose values have left its data and history
	Error    string            `json:"error,omitempty"`    // of the last attempt
	Copies   map[string]string `json:"copies,omitempty"`   // the paths that may still have such values, with the reason

	Advice   map[string]string `json:"advice,omitempty"`   // how to clear one of Copies, unless that is to delete it
	Expiring []string          `json:"expiring,omitempty"` // the backups among Copies, as of the newest purge

	Blocks  map[string][]int64 `json:"blocks,omitempty"`  // the purges whose values one of Copies has; all if it is missing here
	Erased  map[string]int64   `json:"erased,omitempty"`  // Done of the cluster's nodes by ID, as last heard
	Unsaved string             `json:"unsaved,omitempty"` // why a purge is not kept beside the data and all backups
	Lost    string             `json:"lost,omitempty"`    // why a purge that the data lacks cannot be applied
	Current Revived            `json:"current,omitzero"`  // the keys that have a purged value again
	Past    Revived            `json:"past,omitzero"`     // those that have changed since, and may still have it, or have it in their history
}

// Revived counts keys, and names the first ones.
type Revived struct {
	Keys  []string `json:"keys"`
	Count int      `json:"count"`
}

// Add adds a key.
func (r *Revived) Add(key string) {
	const maxNamed = 20
	r.Count++
	if len(r.Keys) < maxNamed {
		r.Keys = append(r.Keys, key)
	}
}

func (r *Revived) String() string {
	text := strings.Join(r.Keys, ", ")
	if more := r.Count - len(r.Keys); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (r *Revived) command() string {
	if slices.ContainsFunc(r.Keys, func(key string) bool { return !strings.HasPrefix(key, "/") }) { // it would be read as a type or a flag
		return "keelson purge --raw --" + shellquote.Words(r.Keys...)
	}
	return "keelson purge" + shellquote.Words(r.Keys...)
}

// hide removes the paths and keys, for a tenant.
func (p *Purge) hide() {
	const hidden = "only the root role sees the reason"
	for _, reason := range []*string{&p.Error, &p.Unsaved, &p.Lost} {
		if *reason != "" {
			*reason = hidden
		}
	}
	reasons, blocks := make(map[string]string), make(map[string][]int64)
	var expiring []string
	for i, path := range slices.Sorted(maps.Keys(p.Copies)) {
		name := fmt.Sprintf("copy %d of the data", i+1)
		reasons[name], blocks[name] = hidden, p.Blocks[path]
		if slices.Contains(p.Expiring, path) {
			expiring = append(expiring, name)
		}
	}
	p.Expiring = expiring
	p.Copies, p.Advice, p.Blocks, p.Current, p.Past = reasons, nil, blocks, Revived{}, Revived{}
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
func (r *Report) Unpurged(revision int64) ([]Problem, PurgeState) {
	return r.unpurged(revision, func(p *Purge, path string) bool {
		return len(p.Blocks[path]) == 0 || slices.Contains(p.Blocks[path], revision)
	})
}

// hadErased reports whether a node is known to have carried out the purge at a revision.
func (r *Report) hadErased(id string, revision int64) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Purge != nil && n.Purge.Erased[id] >= revision })
}

// unpurged lists only the copies for which matters is true.
func (r *Report) unpurged(revision int64, matters func(p *Purge, path string) bool) (all []Problem, state PurgeState) {
	for i := range r.Nodes {
		n := &r.Nodes[i]
		add := func(s PurgeState, text, next string) {
			state = max(state, s)
			all = append(all, Problem{Code: string(CodePurge), Node: n.Label(), Text: text, Next: next})
		}
		switch p := n.Purge; {
		case p != nil && p.Done >= revision:
			for _, path := range slices.Sorted(maps.Keys(p.Copies)) {
				if matters(p, path) {
					add(PurgeBlocked, fmt.Sprintf("On %s, %s may still have purged values: %s.", n.Label(), path, p.Copies[path]),
						cmp.Or(p.Advice[path], "Take what you need from that copy, and delete it."))
				}
			}
		case !n.Serving && r.hadErased(n.ID, revision):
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

// UnsavedPurges lists the servers whose purges would not outlive the data.
func (r *Report) UnsavedPurges() (all []Problem) {
	for _, n := range r.Nodes {
		if n.Serving && n.Purge != nil && n.Purge.Unsaved != "" {
			text := fmt.Sprintf("%s cannot save the record of a purge, so a restore can miss it: %s.", n.Label(), n.Purge.Unsaved)
			all = append(all, CodePurge.Problem(text, "Fix the cause. The server keeps trying."))
		}
	}
	return all
}

// judgeRevived reports each finding once, since the servers have the same data.
func (r *Report) judgeRevived() {
	var all Purge
	for _, n := range r.Nodes {
		if !n.Serving || n.Purge == nil {
			continue
		}
		all.Lost = cmp.Or(all.Lost, n.Purge.Lost)
		if n.Purge.Recorded > all.Recorded || n.ID == r.Via {
			all.Recorded, all.Current, all.Past = n.Purge.Recorded, n.Purge.Current, n.Purge.Past
		}
	}
	if all.Lost != "" {
		r.add(CodePurgeLost, nil, "The data lacks a purge, so purged values may be back: "+all.Lost+".",
			"Fix the cause and restart, or change the objects and repeat the same purge. To give up an unreadable record, delete it.")
	}
	if all.Current.Count > 0 {
		r.add(CodePurgeRevived, nil, "Purged values are current again in "+all.Current.String()+".",
			"Change or delete those objects, and then run: "+all.Current.command())
	}
	if all.Past.Count > 0 {
		r.add(CodePurgeRevived, nil, "Purged values have returned in "+all.Past.String()+". Those objects have changed since, "+
			"but they or their history may still have the values.",
			"Check that the values themselves were replaced, and then run: "+all.Past.command())
	}
}

func (r *Report) judgePurges() {
	r.judgeRevived()
	var newest int64
	for _, n := range r.Nodes {
		if n.Purge != nil {
			newest = max(newest, n.Purge.Recorded)
		}
	}
	if newest == 0 {
		return
	}
	needsOperator := func(p *Purge, path string) bool { return !slices.Contains(p.Expiring, path) }
	remains, _ := r.unpurged(newest, needsOperator)
	for _, p := range append(remains, r.UnsavedPurges()...) {
		r.warn(CodePurge, nil, p.Text, p.Next)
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
		"backup locations that are no longer configured",
		"the watch cache of kube-apiserver, until it restarts",
		"current objects, as in kubectl's last-applied-configuration annotation or a Helm release")
}
