package health

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/base/units"
)

// Protection lists a server's backup, encryption and history settings.
type Protection struct {
	Has   []protection.Setting `json:"has,omitempty"`
	Lacks []protection.Setting `json:"lacks,omitempty"` // although a server on the same data has had them

	Keeps  protection.Retention `json:"keeps,omitzero"`
	Others protection.Kept      `json:"others_keep,omitempty"` // by Node.RetentionKey, also for servers that are down
}

// retention returns what the server keeps, as far as that is known. An older release reports only which settings it has.
func (p *Protection) retention() protection.Retention {
	if p.Keeps == (protection.Retention{}) {
		return protection.Assumed(p.Has)
	}
	return p.Keeps.Holding(p.Lacks)
}

// Archive is the history of compacted versions.
type Archive struct {
	RetentionSeconds float64   `json:"retention_seconds,omitempty"` // 0: it continues with recorded settings
	InForceSeconds   float64   `json:"retention_in_force_seconds,omitempty"`
	Oldest           time.Time `json:"oldest,omitzero"` // zero before the first compaction
	Bytes            int64     `json:"bytes,omitempty"`

	// Why it is shorter than its retention, if it is.
	Full    bool `json:"full,omitempty"`
	DiskLow bool `json:"disk_low,omitempty"`
	Gap     bool `json:"gap,omitempty"`
}

// Storage is where backups of one kind are kept.
type Storage struct {
	Location   string    `json:"location,omitempty"`    // hidden from tenants
	BesideData bool      `json:"beside_data,omitempty"` // on the data's file system
	Oldest     time.Time `json:"oldest,omitzero"`

	RetentionSeconds float64 `json:"retention_seconds,omitempty"` // about how long a deleted value stays in it

	Undeletable bool `json:"undeletable,omitempty"` // it refuses deletions
	Versioned   bool `json:"versioned,omitempty"`   // it keeps deleted objects, and is not known to expire them
}

// settingsOnlyKey requests a report that costs nothing. Older releases send a full one.
const settingsOnlyKey = "keelson-settings-only"

// PeerProtection implements protection.Ask.
func (p *Reporter) PeerProtection(ctx context.Context, before protection.Kept) (_ protection.Known, majority bool) {
	peers := p.askSettings(ctx)
	var all []protection.Setting
	if seen := p.peersHad.Swap(nil); seen != nil {
		all = *seen
	}
	voters, heard := 0, 0
	for _, peer := range peers {
		if !peer.Votes() {
			continue
		}
		voters++
		if peer.ID == p.Self.ID || peer.hasAnswered() {
			heard++
		}
	}
	others := retentionsOf(append(p.mayReturn(before, peers), peers...), before)
	if len(peers) == 0 { // the members are not known yet
		others = before
	}
	delete(others, p.Self.ID)
	return protection.Known{Expected: append(all, settingsOf(peers)...), Others: others}, heard > voters/2
}

// mayReturn returns the removed members whose retentions still count, as those of nodes that are down. In doubt all do.
func (p *Reporter) mayReturn(before protection.Kept, members []Node) (removed []Node) {
	if p.Claims == nil {
		return nil
	}
	claims, known := p.Claims()
	var keys []string
	for _, id := range claims {
		keys = append(keys, FormatID(id))
	}
	if !known {
		keys = before.Servers()
	}
	for _, key := range keys {
		if !slices.ContainsFunc(members, func(n Node) bool { return n.ID == key }) {
			removed = append(removed, Node{ID: key, State: Down})
		}
	}
	return removed
}

func (n *Node) hasAnswered() bool { return n.State != Down && n.State != Unknown }

// askSettings returns all members. The others that answer in time have the facts that need no I/O.
func (p *Reporter) askSettings(ctx context.Context) []Node {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(WithoutWitness(ctx), settingsOnlyKey, "true"), 2*time.Second)
	defer cancel()
	members := p.Members()
	peers := make([]Node, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if peers[i] = Member(m); peers[i].ID != p.Self.ID && m.Name != "" { // without a name, it has never started
			asking.Go(func() { askPeer(ctx, p.Conn(m.ID), &peers[i], members) })
		}
	}
	asking.Wait()
	return peers
}

func settingsOf(nodes []Node) (all []protection.Setting) {
	for _, n := range nodes {
		if n.Protection != nil {
			all = append(all, n.Protection.Has...)
		}
		if n.Backup != nil { // older releases report only these two
			all = append(all, protection.Snapshots)
		}
		if n.Continuous != nil {
			all = append(all, protection.Continuous)
		}
	}
	return all
}

func (n *Node) lacks(s protection.Setting) bool {
	return n.Protection != nil && slices.Contains(n.Protection.Lacks, s)
}

func (r *Report) judgeProtection() {
	codes := map[protection.Setting]Code{protection.Snapshots: CodeBackup, protection.Continuous: CodeContinuousBackup}
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.Protection != nil {
			for _, s := range n.Protection.Lacks {
				text, next := s.Explain(n.Label())
				r.add(cmp.Or(codes[s], CodeProtection), n, text, next)
			}
		}
	}
	r.judgeRetentions()
}

// hideLocations removes what a tenant must not learn.
func (r *Report) hideLocations() {
	r.SiteID = ""
	for i, n := range r.Nodes {
		r.Nodes[i].Origin, r.Nodes[i].Largest, r.Nodes[i].ExpiringClient, r.Nodes[i].RefusedClient = nil, nil, nil, nil
		r.Nodes[i].HeartbeatError, r.Nodes[i].Keys, r.Nodes[i].Hostname = "", nil, ""
		r.Nodes[i].LockedOut, r.Nodes[i].APIServers, r.Nodes[i].LockoutRisk = false, nil, ""
		r.Nodes[i].Settings, r.Nodes[i].JustStarted = nil, false
		if n.LostSocket != "" {
			r.Nodes[i].LostSocket = "its log has the details"
		}
		if n.CrashLoop != nil {
			n.CrashLoop.Failure = ""
		}
		if n.Purge != nil {
			n.Purge.hide()
		}
		if n.Backup != nil {
			n.Backup.Location = ""
		}
		if n.Continuous != nil {
			n.Continuous.Location = ""
		}
	}
}

// reach says how far back the data can be recovered. Older releases do not report enough for that.
func (r *Report) reach() []Line {
	via := r.Node(r.Via)
	if via == nil || via.Protection == nil || r.Datastore == "memory" {
		return nil
	}
	if !r.Serving() { // no server is in charge of the backups, so their state is unknown
		return []Line{{"Restore", "keelson snapshot list shows the backups, and keelson restore restores one"}}
	}
	backups := r.restorable()
	return []Line{{"Undelete", r.undeleteReach(via.Archive)}, {"Restore", r.restoreReach(backups)}, {"Dead disk", r.diskLoss(backups)}}
}

func (r *Report) undeleteReach(a *Archive) string {
	if a == nil {
		return "back to the last compaction, or from a backup; --history-retention is off"
	}
	text := "back to the start of the history"
	if !a.Oldest.IsZero() {
		text = "back at least " + units.Span(r.Time.Sub(a.Oldest))
	}
	if a.Full || a.DiskLow {
		return text + "; the history is short of space"
	}
	if longest := r.retentionInForce(); longest > 0 {
		text += "; deleted objects are kept for " + units.Span(longest)
	}
	return text
}

// restorable is a backup of the current data.
type restorable struct {
	Storage
	reach string
	lag   time.Duration
}

// restorable returns the usable backups, the most current first.
func (r *Report) restorable() (all []restorable) {
	if n := r.shipper(); n != nil && n.Continuous.Active && n.Continuous.Restorable && !n.Continuous.Conflict {
		c, reach := n.Continuous, "to any moment since the first full copy"
		if !c.Oldest.IsZero() {
			reach = "to any moment of the last " + units.Span(r.Time.Sub(c.Oldest))
		}
		if seconds(c.LagSeconds) > shippingLag {
			reach += " except the last " + units.Span(seconds(c.LagSeconds))
		}
		all = append(all, restorable{c.Storage, reach, max(time.Second, seconds(c.LagSeconds))})
	}
	if b := r.lastBackup(); b != nil && !b.Last.IsZero() {
		reach := "to a snapshot up to " + units.Span(r.Time.Sub(cmp.Or(b.Oldest, b.Last))) + " old"
		all = append(all, restorable{b.Storage, reach, r.Time.Sub(b.Last)})
	} else if via := r.Node(r.Via); b != nil && via != nil && via.Origin != nil && !via.Origin.Inherited.IsZero() {
		all = append(all, restorable{b.Storage, "to a snapshot from before the last restore or move", r.Time.Sub(via.Origin.Inherited)})
	}
	slices.SortStableFunc(all, func(a, b restorable) int { return cmp.Compare(a.lag, b.lag) })
	return all
}

func (r *Report) restoreReach(backups []restorable) string {
	var ways []string
	for _, b := range backups {
		ways = append(ways, strings.TrimSuffix(b.reach+", from "+b.Location, ", from "))
	}
	switch {
	case ways != nil:
		return strings.Join(ways, "; or ")
	case r.shipper() != nil || r.lastBackup() != nil:
		return "no backup of the current data is confirmed yet"
	}
	return r.orUnknown("no backup is configured; see --snapshot-schedule and --continuous-backup")
}

func (r *Report) diskLoss(backups []restorable) string {
	if len(backups) == 0 && r.orUnknown("") != "" {
		return "unknown"
	}
	loss := "everything"
	if i := slices.IndexFunc(backups, func(b restorable) bool { return !b.BesideData }); i >= 0 {
		if loss = "the last " + units.Span(backups[i].lag); strings.HasPrefix(backups[i].Location, "/") {
			loss += ", if " + backups[i].Location + " is on another disk"
		}
	} else if len(backups) > 0 {
		loss += ", because the backups share a disk with the data"
	}
	switch {
	case r.shared():
		return "loses nothing on a keelson server; losing the database and its own backups loses " + loss
	case r.count(func(n *Node) bool { return n.Votes() && n.Serving }) > 1:
		return "loses nothing on one node; on all nodes, it loses " + loss
	}
	return "loses " + loss
}
