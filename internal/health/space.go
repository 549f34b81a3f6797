package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// Resource is the size of the keys with one prefix.
type Resource struct {
	Prefix string `json:"prefix"`
	Bytes  int64  `json:"bytes"`
}

// used returns what counts toward the quota.
func (n *Node) used() int64 {
	if n.Live != nil {
		return *n.Live
	}
	return n.InUse
}

// reclaimable returns the disk space that the server gives up by itself when it must.
func (n *Node) reclaimable() (bytes int64) {
	if n.Live != nil {
		bytes = max(n.Size-*n.Live, 0)
	}
	return bytes + cmp.Or(n.Archive, &Archive{}).Bytes
}

// NearQuota reports whether the quota needs attention.
func (n *Node) NearQuota() bool {
	return len(n.QuotaAlarms) > 0 || n.Quota > 0 && percent(n.used(), n.Quota) >= quotaPercent
}

// SetLargest sets Largest from the sizes of all prefixes.
func (n *Node) SetLargest(sizes map[string]int64) {
	for prefix, bytes := range sizes {
		n.Largest = append(n.Largest, Resource{prefix, bytes})
	}
	slices.SortFunc(n.Largest, func(a, b Resource) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Prefix, b.Prefix)) })
	n.Largest = n.Largest[:min(len(n.Largest), 3)]
}

// largestText returns a sentence that follows another, or "".
func (n *Node) largestText() string {
	var texts []string
	for _, r := range n.Largest {
		texts = append(texts, fmt.Sprintf("%s (%s)", cmp.Or(r.Prefix, "keys without /"), printable.Bytes(r.Bytes)))
	}
	if texts == nil {
		return ""
	}
	return " The most space goes to " + strings.Join(texts, ", ") + "."
}

func (n *Node) quotaAdvice() string {
	if n.Live != nil {
		return "Restart each server with a higher --quota-backend-bytes, or delete objects with kubectl delete: keelson top shows what takes the space. " +
			"While writes are refused, Kubernetes cannot delete pods, namespaces or objects with finalizers."
	}
	return "Restart each server with a higher --quota-backend-bytes, or delete keys and compact: keelson top shows what takes the space. " +
		"With --compact-early, keelson compacts old versions by itself."
}

func (n *Node) alarmAdvice(stays bool) string {
	const disarm = "run keelson status --acknowledge, or for an older server: etcdctl alarm disarm"
	switch {
	case !stays:
		return n.quotaAdvice() + " Writes resume by themselves once there is room."
	case n.NearQuota():
		return n.quotaAdvice() + " Then " + disarm
	}
	return "There is room, but a client or an earlier release has raised the alarm. To disarm it, " + disarm
}

// alarms returns the alarms that any node reports.
func (r *Report) alarms() []Alarm {
	var all Node
	for _, n := range r.Nodes {
		for _, a := range n.Alarms {
			all.addAlarm(a)
		}
	}
	return all.Alarms
}

// fullest returns the node that has used most of its quota, or nil if none has a size.
func (r *Report) fullest() (most *Node) {
	used := func(n *Node) float64 {
		if n.Quota <= 0 {
			return 0
		}
		return float64(n.used()) / float64(n.Quota)
	}
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.State == Up && n.EtcdVersion != "" && (most == nil || used(n) > used(most)) {
			most = n
		}
	}
	return most
}

func (r *Report) judgeSpace() {
	n := cmp.Or(r.fullest(), &Node{})
	noSpace, stays := false, false
	for _, a := range r.alarms() {
		if a.Type == "NOSPACE" {
			noSpace = true
			if r.count(func(n *Node) bool { return slices.Contains(n.QuotaAlarms, a.Member) }) == 0 { // a client or an older release has raised it
				stays = true
			}
			continue
		}
		n := cmp.Or(r.Node(a.Member), &Node{ID: a.Member})
		who, next := n.Label(), `Follow "What to do" in docs/damage.md.`
		if r.Datastore == Cluster {
			next = `Follow "A damaged node" in docs/cluster-recovery.md.`
			if r.Node(a.Member) == nil { // an alarm outlasts the replacement of its node
				who += ", which is not a current member"
			} else if len(r.Nodes) > 1 && (len(r.Nodes)%2 == 0 || r.count(func(n *Node) bool { return n.State != Up }) > 0) {
				next = `If the nodes' data differs and neither side has a majority, the alarm may name the sound node: first see "Compare the nodes" in docs/cluster-recovery.md. ` + next
			}
		}
		r.add(CodeCorrupt, n, fmt.Sprintf("The alarm %s is raised for %s: writes are refused.", a.Type, who),
			"Delete nothing, and copy the backups elsewhere. "+next+" Only then run: etcdctl alarm disarm")
	}
	// A full disk raises the same alarm, and clears it by itself.
	if noSpace && r.count(func(n *Node) bool { return n.Disk != nil && n.Disk.Full }) == 0 {
		r.add(CodeNoSpace, nil, "The alarm NOSPACE is raised: writes are refused."+n.largestText(), n.alarmAdvice(stays))
	} else if n.Quota > 0 && percent(n.used(), n.Quota) >= quotaPercent {
		where := ""
		if slices.ContainsFunc(r.Nodes, func(other Node) bool { return other.Quota > n.Quota }) {
			where = " on " + n.Label() + ", which has a lower quota than another server"
		}
		r.add(CodeQuota, nil, fmt.Sprintf("The data takes %d%% of its quota%s. At 100%%, writes are refused.", percent(n.used(), n.Quota), where)+n.largestText(), n.quotaAdvice())
	}
	for _, u := range r.Users {
		if u.Quota > 0 && percent(u.Used, u.Quota) >= quotaPercent {
			r.add(CodeUserQuota, nil, fmt.Sprintf("The user %s has filled %d%% of the quota for the keys from %s.", u.User, percent(u.Used, u.Quota), u.Key),
				"Delete some of these keys and compact, or restart each server with a higher --quota-user-bytes.")
		}
	}
}

func percent(part, whole int64) int { return int(100 * float64(part) / float64(whole)) }
