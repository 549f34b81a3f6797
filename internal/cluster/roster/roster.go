// Package roster is what a cluster records about its membership beside Raft's member list: its size, the machine of each
// member, and the machines that have left.
//
// The roster is part of the Raft log, and changes in the same entry as the members. So all nodes see the same one, and no
// alarm holds it up. The leader writes the first roster once all members read its Format. Until then it is the zero value,
// which no method changes.
//
// Only a person changes the size: with a command, or by changing the highest --cluster-size among the members.
package roster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

const (
	// Format must rise with each new field, because the checksum of a mark covers the JSON form.
	Format = 1

	// MaxSize is the largest size of a cluster.
	MaxSize = 32

	// maxFormer is how many former members are kept. They do not expire, because a machine may be off for months.
	maxFormer = 200
)

// Roster is read-only: its methods return changed copies.
type Roster struct {
	Format   int       `json:"format"`
	Version  int64     `json:"version"`            // counts the changes; one that rests on an older version is refused
	Size     int       `json:"size,omitempty"`     // how many voters there should be; 0 if nobody has said
	Machines []Machine `json:"machines,omitempty"` // in the order of joining
}

// Machine is a present or former member.
type Machine struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name,omitempty"`
	PeerURLs []string `json:"peerURLs,omitempty"`
	Facts
	Listed bool `json:"listed,omitempty"` // a list of all nodes has named it, so a later list may remove it
	Node   Node `json:"node,omitzero"`    // its last one

	Was      uint64    `json:"was,omitempty"`     // the member whose claim it uses, until its return is finished
	Returned time.Time `json:"returned,omitzero"` // when it has last returned

	Left     Reason    `json:"left,omitempty"`     // empty for a member
	Diverged bool      `json:"diverged,omitempty"` // a recovery has left it behind, so it may have writes that the cluster lacks
	Since    time.Time `json:"since,omitzero"`     // when it got that reason
	Refused  time.Time `json:"refused,omitzero"`   // when it last asked to join, and was kept out
}

// Facts are what a node says about itself.
type Facts struct {
	Hardware Hardware `json:"hardware,omitzero"` // zero if it has left before it could tell
	Setting  int      `json:"setting,omitempty"` // its --cluster-size, unless keelson has generated that
}

// Hardware identifies a machine and a data directory on it. A pod has only Dir: nothing tells it from the next one with its name.
type Hardware struct {
	Dir      string   `json:"dir"`
	Host     string   `json:"host,omitempty"`
	ID       string   `json:"id,omitempty"`       // a hash of the machine ID
	Adapters []string `json:"adapters,omitempty"` // hashes of the permanent MAC addresses
}

// noHardware matches no machine.
var noHardware = Hardware{Dir: "none"}

// is reports whether both are known to be the same. Clones can share the ID, and only their adapters or names tell them apart.
func (h Hardware) is(o Hardware) bool {
	switch {
	case h.Dir != o.Dir || h.ID != o.ID:
		return false
	case len(h.Adapters) > 0 && len(o.Adapters) > 0:
		return Overlap(h.Adapters, o.Adapters)
	}
	return h.ID != "" && h.Host == o.Host
}

// Node is a Kubernetes Node.
type Node struct {
	Name    string   `json:"name"`
	Created int64    `json:"created,omitempty"` // its create revision
	IPs     []string `json:"ips,omitempty"`
}

// Reason says why a member has left. The values are stored.
type Reason string

// The reasons.
const (
	Claim    Reason = "node-deleted" // it was down, and its Node was deleted; its machine may return
	Replaced Reason = "replaced"     // another machine has taken its place
	Lost     Reason = "lost"         // a recovery has left it behind; with an empty disk, its machine may still join
	Declared Reason = "removed"      // a person has removed it
)

// Applicant is a node that asks to join.
type Applicant struct {
	Facts
	Name     string
	PeerURLs []string
	Former   uint64 // the member that its data directory has had, if any
	Invited  bool   // a person has asked it to join
	Listed   bool   // with a list of all nodes
}

// Exists reports whether the cluster has a roster.
func (r Roster) Exists() bool { return r.Format > 0 }

// Equal compares the stored forms.
func (r Roster) Equal(other Roster) bool {
	a, _ := json.Marshal(r) // it has only plain values
	b, _ := json.Marshal(other)
	return bytes.Equal(a, b)
}

// Machine returns the record of a member. It is zero if there is none.
func (r Roster) Machine(id uint64) Machine {
	return r.newest(func(m Machine) bool { return m.ID == id })
}

func (r Roster) newest(matches func(Machine) bool) Machine {
	for _, m := range slices.Backward(r.Machines) {
		if matches(m) {
			return m
		}
	}
	return Machine{}
}

// Recognize returns the newest record of an applicant. It is zero for a new machine.
func (r Roster) Recognize(a Applicant) Machine {
	if a.Former != 0 {
		return r.newest(func(m Machine) bool { return m.ID == a.Former || m.Was == a.Former })
	}
	return r.newest(func(m Machine) bool { return m.Is(a) })
}

// Is reports whether a runs on this machine. Name and address count only if nothing else was recorded.
func (m Machine) Is(a Applicant) bool {
	if m.Hardware.Dir == "" {
		m.Hardware = a.Hardware
		if m.Name != a.Name || !Overlap(m.PeerURLs, a.PeerURLs) {
			return false
		}
	}
	return m.Hardware.is(a.Hardware)
}

// IsGone reports whether the machine has left for good.
func (m Machine) IsGone() bool { return m.Left == Replaced || m.Left == Declared }

// IsAbsent reports whether the machine is no member, and is gone as soon as the cluster is complete without it.
func (m Machine) IsAbsent() bool { return m.Left == Claim || m.Left == Lost }

// isLive reports whether the machine is a member, or has a claim.
func (m Machine) isLive() bool { return m.Left == "" || m.Left == Claim }

// Claims returns the former members whose machines may return.
func (r Roster) Claims() (ids []uint64) {
	for _, m := range r.Machines {
		if m.Left == Claim {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Edit returns r after edit has changed the record of a member, if it has one.
func (r Roster) Edit(id uint64, edit func(*Machine)) Roster {
	if i := slices.IndexFunc(r.Machines, func(m Machine) bool { return m.ID == id }); i >= 0 {
		r.Machines = slices.Clone(r.Machines)
		edit(&r.Machines[i])
	}
	return r
}

// Follow returns r with a current record of each member. Those that have left without a reason are Lost.
func (r Roster) Follow(members []clusterspec.Member) Roster {
	if !r.Exists() {
		return r
	}
	r.Machines = slices.Clone(r.Machines)
	for i, m := range r.Machines {
		if m.Left == "" && !has(members, m.ID) {
			r.Machines[i].Left, r.Machines[i].Diverged = Lost, true
		}
	}
	for _, member := range members {
		if r.Machine(member.ID).ID == 0 {
			r.Machines = append(r.Machines, Machine{ID: member.ID})
		}
		r = r.Edit(member.ID, func(m *Machine) {
			m.Name, m.PeerURLs = cmp.Or(member.Name, m.Name), member.PeerURLs
			m.Left, m.Diverged, m.Since, m.Refused = "", false, time.Time{}, time.Time{} // a removed node can be forced
		})
	}
	for len(r.Machines) > len(members)+maxFormer {
		oldest := slices.IndexFunc(r.Machines, func(m Machine) bool { return m.Left != "" })
		r.Machines = slices.Delete(r.Machines, oldest, oldest+1)
	}
	return r
}

// Add returns r with a new member. claim is the record whose place it takes back, if any.
func (r Roster) Add(id uint64, a Applicant, claim Machine) Roster {
	if !r.Exists() {
		return r
	}
	if a.Setting > r.highestSetting() { // as when the chart adds pods
		r.Size = max(r.Size, a.Setting)
	}
	before := r.Recognize(a)
	added := Machine{ID: id, Name: a.Name, PeerURLs: a.PeerURLs, Facts: a.Facts, Listed: a.Listed || before.Listed && !before.IsGone()}
	if claim.ID != 0 {
		added.Node, added.Was, added.Returned = claim.Node, cmp.Or(a.Former, claim.ID), now()
	}
	r = r.welcome(a, claim.ID)
	r.Machines = append(r.Machines, added)
	return r
}

// welcome returns r without the earlier records of a machine that is a member again.
func (r Roster) welcome(a Applicant, claim uint64) Roster {
	var kept []Machine
	for _, m := range r.Machines {
		switch isBack := m.Left != "" && (m.ID == claim || m.Is(a)); {
		case !isBack:
			kept = append(kept, m)
		case m.Left == Declared: // Find needs the name, but the record no longer stands for a machine
			m.Hardware, m.Refused = noHardware, time.Time{}
			kept = append(kept, m)
		}
	}
	r.Machines = kept
	return r
}

// Retire returns r after a member has left. A former member gets the new reason.
func (r Roster) Retire(id uint64, why Reason) Roster {
	retired := r.Edit(id, func(m *Machine) { m.Left, m.Since = why, now() })
	if why == Declared {
		return retired.followSettings(r)
	}
	return retired
}

// MakeWay returns r after a member has left, because an applicant has its address. If that is the member's own machine,
// the next attempt must find no reason to keep it out.
func (r Roster) MakeWay(id uint64, a Applicant, claim Machine) Roster {
	switch m := r.Machine(id); {
	case id == claim.ID: // its return was interrupted, and may be again
		return r.Retire(id, Claim)
	case m.Is(a), !m.Hardware.is(m.Hardware): // a pod cannot be recognized anyway
		r.Machines = slices.DeleteFunc(slices.Clone(r.Machines), func(m Machine) bool { return m.ID == id })
		return r
	}
	return r.Retire(id, Replaced)
}

// Link returns r with the Node of a member. With that and its vote, it has finished any return.
func (r Roster) Link(member clusterspec.Member, n Node) Roster {
	return r.Edit(member.ID, func(m *Machine) {
		m.Node = n
		if !member.Learner {
			m.Was = 0
		}
	})
}

// Refuse returns r after the machine of a former member was kept out. It changes at most once an hour.
func (r Roster) Refuse(id uint64) Roster {
	return r.Edit(id, func(m *Machine) {
		if m.Left != "" && time.Since(m.Refused) > time.Hour {
			m.Refused = now()
		}
	})
}

// Learn returns r with the facts of a member.
func (r Roster) Learn(id uint64, f Facts) Roster {
	return r.Edit(id, func(m *Machine) { m.Facts = f }).followSettings(r)
}

// followSettings changes the size if the highest setting has changed.
func (r Roster) followSettings(before Roster) Roster {
	if highest := r.highestSetting(); highest != before.highestSetting() && highest > 0 {
		r.Size = highest
	}
	return r
}

func (r Roster) highestSetting() (highest int) {
	for _, m := range r.Machines {
		if m.isLive() {
			highest = max(highest, m.Setting)
		}
	}
	return highest
}

// Resize is a person's request. Its JSON form is sent.
type Resize struct {
	Size   int      `json:"size"`
	Listed []uint64 `json:"listed,omitempty"` // the members that a list of all nodes names
}

// Resized returns r after the request.
func (r Roster) Resized(to Resize) Roster {
	if r.Exists() {
		r.Size = to.Size
	}
	for _, id := range to.Listed {
		r = r.Edit(id, func(m *Machine) { m.Listed = true })
	}
	return r
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }

func has(members []clusterspec.Member, id uint64) bool {
	return slices.ContainsFunc(members, func(m clusterspec.Member) bool { return m.ID == id })
}

// Overlap reports whether two lists have an element in common.
func Overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
