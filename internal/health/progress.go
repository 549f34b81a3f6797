package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/lease/duty"
)

// slowSync is the limit for three syncs in a row. docs/status.md lists it.
const slowSync = 400 * time.Millisecond

const checkLink = "Check that it is not paused or overloaded, and that the network to it passes large packets (MTU)."

// Progress is a server's own measurement of how well it works. It is empty for an older release.
type Progress struct {
	SyncSeconds    float64 `json:"sync_seconds,omitempty"`    // the fastest of its last three syncs
	PendingSeconds float64 `json:"pending_seconds,omitempty"` // the age of its oldest pending write
	Blocked        string  `json:"blocked,omitempty"`         // why it cannot write
	Relays         bool    `json:"relays,omitempty"`          // it is behind, so the leader answers its clients

	Hears     []string  `json:"hears,omitempty"`      // IDs of the members that send it messages
	SlowLinks []string  `json:"slow_links,omitempty"` // those of them that answer its probes late or never
	Snapshot  *Transfer `json:"snapshot,omitempty"`   // that it is receiving
	Takeover  *Takeover `json:"takeover,omitempty"`   // by which it became the leader

	SnapshotAfter string `json:"snapshot_after,omitempty"` // ID of the member for which its scheduled snapshot waits

	Actions         []jobs.Taken `json:"actions,omitempty"` // the latest of each since its start, the newest first
	DisabledActions []jobs.Job   `json:"disabled_actions,omitempty"`

	Handover *duty.Handover `json:"handover,omitempty"` // the last one by this server
	Unable   []duty.Kind    `json:"unable,omitempty"`   // the duties that it could not take over
	Slow     bool           `json:"slow,omitempty"`     // to write to a shared database
	Fast     bool           `json:"fast,omitempty"`     // it has just shown that the database is not slow
}

// Transfer is the progress of a snapshot. Total is an estimate.
type Transfer struct {
	Received int64 `json:"received_bytes"`
	Total    int64 `json:"total_bytes"`
}

// Takeover is the replacement of a leader that held up writes.
type Takeover struct {
	From       string  `json:"from"` // its ID
	Cause      string  `json:"cause"`
	AgoSeconds float64 `json:"ago_seconds"`
}

// running reports whether a node that has not answered shows signs of life.
func (r *Report) running(n *Node) bool {
	heard := r.count(func(o *Node) bool { return slices.Contains(o.Progress.Hears, n.ID) }) > 0
	return heard || n.Cause == causeSlowHandshake
}

// sound reports whether a majority can count on n.
func (n *Node) sound() bool {
	full := n.Disk != nil && n.Disk.Full
	return n.Votes() && n.Serving && !full && n.Progress.Blocked == ""
}

// explained reports whether judgeProgress names the reason why n does not serve.
func (n *Node) explained() bool { return n.Stalled || n.Progress.Snapshot != nil }

func (r *Report) judgeProgress(n *Node) {
	switch p, name := n.Progress, n.Label(); {
	case n.Stalled:
		r.add(CodeDiskStalled, n, "A write to the disk of "+name+" hangs.",
			"Check the disks of its data directory and any --wal-dir. The node catches up when the disk responds.")
	case p.Snapshot != nil:
		received, total := printable.Bytes(p.Snapshot.Received), printable.Bytes(max(p.Snapshot.Received, p.Snapshot.Total))
		r.add(CodeSnapshot, n, fmt.Sprintf("%s is receiving a snapshot of the cluster's data: %s of about %s.", name, received, total),
			"Wait, and keep it running. It serves once it has checked the data and caught up.")
	case seconds(p.SyncSeconds) >= slowSync:
		r.add(CodeDiskSlow, n, fmt.Sprintf("The disk of %s is slow: a sync takes %.1f s.", name, p.SyncSeconds),
			"Stop other programs that keep this disk busy, raise its I/O limit, or replace it. This clears with the next fast sync.")
	case p.Blocked != "" && n.Serving && n.WriteError == "":
		r.add(CodeWriteStalled, n, fmt.Sprintf("%s cannot write: %s.", name, p.Blocked),
			"Check the part that this names. Writes resume by themselves.")
	}
	// A server cannot tell its own slowness from the database's.
	if n.Progress.Slow && r.count(func(o *Node) bool { return o.State == Up && o.Progress.Fast }) > 0 {
		r.warn(CodeInstanceSlow, n, "its link to the database or its CPU is slow, so it lets other instances write first.",
			"Check that machine and its network. This clears a minute after the last slow write.")
	}
	if unable := n.Progress.Unable; len(unable) > 0 && n.Serving {
		tasks := strings.ReplaceAll(strings.Trim(fmt.Sprint(unable), "[]"), " ", " and ")
		r.add(CodeNoTakeover, n, fmt.Sprintf("%s could not take over %s, because its test write fails.", n.Label(), tasks),
			`Fix the cause that "could not take over" names in its log. This clears within a minute.`)
	}
	if id := n.Progress.SnapshotAfter; id != "" && r.Node(id) != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("%s makes its scheduled snapshot after %s, because nodes take turns.",
			n.Label(), r.Node(id).Label()))
	}
	if off := n.Progress.DisabledActions; len(off) > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("These automatic actions are turned off on %s: %s.", n.Label(), jobs.Join(off)))
	}
	if n.Progress.Relays {
		r.Notes = append(r.Notes, n.Label()+" relays its clients' requests to the leader until it has caught up.")
	}
	if h := n.Progress.Handover; h != nil && r.Time.Sub(h.At) < day {
		r.Notes = append(r.Notes, fmt.Sprintf("%s handed over lease expiry and backups %s ago, because it made no progress with %s.",
			n.Label(), units.Span(r.Time.Sub(h.At).Abs()), strings.Trim(fmt.Sprint(h.Stuck), "[]")))
	}
	if t := n.Progress.Takeover; t != nil && seconds(t.AgoSeconds) < day && r.Node(t.From) != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("%s took over as the leader %s ago. %s was holding up writes, because of %s.",
			n.Label(), units.Span(seconds(t.AgoSeconds)), r.Node(t.From).Label(), t.Cause))
	}
}

// lastAction describes the newest action of any server, if there is one.
func (r *Report) lastAction() (lines []Line) {
	var newest time.Time
	for _, n := range r.Nodes {
		if taken := n.Progress.Actions; len(taken) > 0 && taken[0].At.After(newest) {
			newest = taken[0].At
			text := fmt.Sprintf("%s on %s, %s ago: %s", taken[0].Action, n.Label(), units.Span(r.Time.Sub(newest).Abs()), taken[0].Evidence)
			lines = []Line{{"Last action", text}}
		}
	}
	return lines
}

// judgeSlowLinks names the node that all slow links have in common, or else each link.
func (r *Report) judgeSlowLinks() {
	var links [][2]*Node
	for i := range r.Nodes {
		for j := range i {
			if a, b := &r.Nodes[j], &r.Nodes[i]; a.waitsFor(b) || b.waitsFor(a) {
				links = append(links, [2]*Node{a, b})
			}
		}
	}
	const next = "Check the network for packet loss, too little bandwidth and a wrong MTU, and the machines for a lack of CPU."
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if len(links) > 1 && !slices.ContainsFunc(links, func(link [2]*Node) bool { return link[0] != n && link[1] != n }) {
			r.add(CodeLinkSlow, n, "The network link of "+n.Label()+" is slow, or loses packets.", next)
			return
		}
	}
	for _, link := range links {
		r.add(CodeLinkSlow, nil, fmt.Sprintf("The link between %s and %s is slow, or loses packets.", link[0].Label(), link[1].Label()), next)
	}
}

// waitsFor reports whether the link from n to o is slow, and no other problem covers that. A snapshot fills any link.
func (n *Node) waitsFor(o *Node) bool {
	covered := o.State != Up || n.misses(o) || n.Progress.Snapshot != nil || o.Progress.Snapshot != nil
	return !covered && slices.Contains(n.Progress.SlowLinks, o.ID)
}
