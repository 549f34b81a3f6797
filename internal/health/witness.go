package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// Witness is what one node knows of its cluster's witness.
type Witness struct {
	Location string `json:"location"`
	Votes    bool   `json:"votes"`               // false: the node has --witness, but the cluster has none yet
	Alone    bool   `json:"running_alone"`       // this node leads, and the other could not take over
	Local    bool   `json:"local,omitempty"`     // it is on this node's own disk
	PinnedTo string `json:"pinned_to,omitempty"` // ID of the node that ran alone last, unless this node has a later term
	Refuses  bool   `json:"refuses,omitempty"`   // the record would deny this node its vote
	Loopback bool   `json:"loopback,omitempty"`  // this node reaches it at one of its own addresses
	Error    string `json:"error,omitempty"`     // why this node cannot read the record, or add the witness
	Late     bool   `json:"late,omitempty"`      // Error only says that the check ran out of time

	SeaweedFS bool `json:"seaweedfs,omitempty"`

	Cause advice.Code `json:"cause,omitempty"` // the kind of Error; older nodes omit it

	Wanted      string `json:"wanted,omitempty"`       // this node's --witness, if that asks for a change
	ChangeError string `json:"change_error,omitempty"` // why this node, as the leader, cannot make that change
}

// SeaweedWitness is the warning about a witness on SeaweedFS.
const SeaweedWitness = "the witness is on SeaweedFS, which by default does not sync before it answers, " +
	"so a power cut there can lose acknowledged writes: use other storage for --witness"

// witnessTest is a result of Reporter.Witness.
type witnessTest struct {
	witness.State
	at time.Time
}

// holds reports whether the test has passed recently, and the node's own use of the witness shows no change.
func (t *witnessTest) holds(metrics func() (Metrics, error)) bool {
	if t == nil || time.Since(t.at) > time.Hour || t.ID == 0 || t.Err != nil || t.Alone || t.Refuses || t.Wanted != "" {
		return false
	}
	m, _ := metrics() // without them, the witness is tested
	return m.value("keelson_witness_usable") > 0 && m.value("keelson_witness_running_alone") == 0
}

// testWitness spares periodic reports most tests, since a test writes.
func (p *Reporter) testWitness(ctx context.Context, periodic bool) witness.State {
	if last := p.witnessed.Load(); periodic && last.holds(p.metrics) {
		return last.State
	}
	state := p.Witness(ctx)
	p.witnessed.Store(&witnessTest{state, time.Now()})
	return state
}

func witnessOf(s witness.State) *Witness {
	if s.Location == "" {
		return nil
	}
	w := &Witness{Location: s.Location, Votes: s.ID != 0, Alone: s.Alone, Local: s.OwnDisk, Late: s.Late, Wanted: s.Wanted, ChangeError: s.ChangeErr}
	w.Refuses, w.Loopback, w.SeaweedFS = s.Refuses, s.Loopback, s.SeaweedFS
	if s.Pin != 0 {
		w.PinnedTo = FormatID(s.Pin)
	}
	if s.Err != nil {
		w.Error, w.Cause = s.Err.Error(), advice.CodeOf(s.Err)
	}
	return w
}

// withWitness returns a node whose Witness satisfies is, or nil.
func (r *Report) withWitness(is func(*Witness) bool) *Node {
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Witness != nil && is(n.Witness) }); i >= 0 {
		return &r.Nodes[i]
	}
	return nil
}

func (w *Witness) votes() bool  { return w.Votes }
func (w *Witness) usable() bool { return w.Votes && w.Error == "" }

func (w *Witness) revoked() bool {
	return w.Cause == witness.ErrRevoked || strings.Contains(w.Error, witness.Revoked)
}

// judgeWitness reports whether the cluster has a witness. It then stands in for the rules about
// a majority of the nodes.
func (r *Report) judgeWitness() bool {
	if r.withWitness((*Witness).votes) == nil {
		r.judgeMissingWitness()
		return false
	}
	alone := r.withWitness(func(w *Witness) bool { return w.Alone })
	if alone != nil {
		next := "Bring the other node back, and do not cut this one's power until then. This clears a few seconds after that node has caught up."
		if alone.Witness.Error != "" && r.count(func(n *Node) bool { return n.Votes() && n.Serving }) == 2 {
			next = "Restore its access to the witness: the other node is back, but the witness has not recorded that."
		}
		r.add(CodeAlone, alone, alone.Label()+" is running alone: new writes have one copy, and there is no failover.", next)
	}
	for i := range r.Nodes {
		switch n := &r.Nodes[i]; {
		case n.Witness == nil || !n.Witness.Votes:
		case n.Witness.Late:
			r.add(CodeUnchecked, n, fmt.Sprintf("The witness has not answered %s in time: it is slow or unreachable.", n.Label()),
				"Run keelson status again with --timeout=20s.").Unknown = true
		case n.Witness.revoked() && r.Serving():
			r.add(CodeWitness, n, revokedText(n), revokedNext)
		case n.Witness.revoked(): // judgeNoLeader reports it
		case n.Witness.Error != "":
			r.add(CodeWitness, n, fmt.Sprintf("%s cannot use the witness, so it cannot take over: %s.", n.Label(), n.Witness.Error),
				"Restore its access to "+n.Witness.Location+". "+r.adviceForLostWitness())
		}
	}
	if n := r.withWitness(func(w *Witness) bool { return w.SeaweedFS }); n != nil {
		r.warn(CodeWitness, n, SeaweedWitness+".", "")
	}
	r.judgeWitnessChange()
	hosted := r.judgeLocalWitness()
	refused := alone == nil && r.judgeRefusal()
	ready := r.count(func(n *Node) bool {
		return n.sound() && n.Witness != nil && n.Witness.usable()
	})
	if r.count(func(n *Node) bool { return n.Votes() && (n.State == Unknown || n.Witness != nil && n.Witness.Late) }) == 0 {
		if r.Tolerates = new(0); ready == 2 && alone == nil && !hosted && !refused {
			r.Tolerates = new(1)
		}
	}
	if !r.Serving() {
		r.judgeNoLeader()
	}
	return true
}

// judgeRefusal reports whether the record bars a node although both serve and neither runs alone.
func (r *Report) judgeRefusal() bool {
	n := r.withWitness(func(w *Witness) bool { return w.Refuses })
	if n == nil || r.count(func(n *Node) bool { return n.Votes() && n.Serving && n.Witness != nil }) < 2 {
		return false
	}
	r.add(CodeWitnessRecord, n, "The witness would not let "+n.Label()+" take over: its record names writes that this node lacks.",
		"Run keelson status again. If this lasts, a copy of a node's data may have used the witness: stop that copy, "+
			"and restart one node after the other with a new --witness. Writes may pause during the restarts.")
	return true
}

func revokedText(n *Node) string { return n.Label() + " cannot take over: " + witness.Revoked + "." }

const revokedNext = "If the other node was forced, only that node has the current data: stop this one, move its data directory aside, and add it again as a new node. " +
	"Otherwise run both nodes, which then replace the witness's record."

// adviceForLostWitness depends on the other node, without which a restarted node needs the witness.
func (r *Report) adviceForLostWitness() string {
	switch {
	case r.count(func(n *Node) bool { return n.Votes() && n.Serving }) == 1:
		return "Until then, or until the other node is back or removed, do not restart the node that serves: it could not resume."
	case r.count(func(n *Node) bool { return n.Votes() && n.State == Up }) < 2:
		return `Or start the other node with its own data. Only if that node and the witness are lost for good, see "When the majority is lost for good" in docs/cluster-recovery.md.`
	}
	return "If that storage is lost, restart one node after the other with a new --witness."
}

// judgeWitnessChange reports a --witness that is not in use. On one node, that is a step of a rolling restart.
func (r *Report) judgeWitnessChange() {
	n := r.withWitness(func(w *Witness) bool { return w.Wanted != "" })
	if n == nil {
		return
	}
	if r.count(func(o *Node) bool { return o.Votes() && o.Witness != nil && o.Witness.Wanted == n.Witness.Wanted }) < 2 {
		r.Notes = append(r.Notes, fmt.Sprintf("%s has --witness=%s, which takes effect only when both nodes have it.", n.Label(), n.Witness.Wanted))
		return
	}
	text := "--witness=" + n.Witness.Wanted + " has not taken effect"
	if leader := r.withWitness(func(w *Witness) bool { return w.ChangeError != "" }); leader != nil {
		text += ": " + leader.Witness.ChangeError
	}
	r.add(CodeWitnessChange, nil, text+".", "Keep "+n.Witness.Location+" available. If this lasts, correct --witness, or the nodes' access to it.")
}

// judgeLocalWitness reports whether one node shares the witness from its own disk. If it is local to
// both, they run on one machine, as in a trial.
func (r *Report) judgeLocalWitness() bool {
	if n := r.withWitness(func(w *Witness) bool { return w.Loopback }); n != nil {
		r.warn(CodeLocalWitness, nil, n.Label()+" reaches the witness at one of its own addresses. Unless that is a tunnel or a proxy, "+
			"the witness is on the same machine, and the cluster does not survive its loss.", "")
	}
	host := r.withWitness(func(w *Witness) bool { return w.Local })
	if host == nil {
		return false
	}
	if r.withWitness(func(w *Witness) bool { return w.usable() && !w.Local }) == nil {
		r.warn(CodeLocalWitness, nil, "The witness is on a local disk, which is only good for a trial: the cluster does not survive the loss of that machine.", "")
		return false
	}
	r.add(CodeLocalWitness, host, "The witness is on the disk of "+host.Label()+", so the cluster stops when that machine fails.",
		"Restart one node after the other with a --witness in a bucket, or on a share of a third machine.")
	return true
}

// judgeNoLeader says why the nodes that answer cannot continue with the witness.
func (r *Report) judgeNoLeader() {
	if n := r.withWitness((*Witness).revoked); n != nil {
		r.add(CodeNoMajority, n, revokedText(n), revokedNext)
		return
	}
	if n := r.withWitness(func(w *Witness) bool { return w.PinnedTo != "" }); n != nil {
		if pinned := r.Node(n.Witness.PinnedTo); pinned != nil && pinned.State != Up {
			r.add(CodeNoMajority, nil, fmt.Sprintf("%s ran alone last and may have writes that %s lacks, so %[2]s does not take over.", pinned.Label(), n.Label()),
				fmt.Sprintf(`Start %s with its own data, and check the network to it. Only if it is lost for good, see "What it cannot survive" in docs/two-nodes.md.`, pinned.Label()))
			return
		}
	}
	r.add(CodeNoLeader, nil, "No node confirms a leader, so writes fail.",
		"Run keelson status again: an election takes a few seconds. If this lasts, check that each node reaches the other one and the witness.")
}

func (r *Report) judgeMissingWitness() {
	const text = "The witness has not been added, so the cluster stops when either node fails"
	const next = "Run both nodes with the same --witness and with access to it. It is then added within seconds."
	with := r.withWitness(func(*Witness) bool { return true })
	failing := r.withWitness(func(w *Witness) bool { return w.Error != "" })
	without := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Votes() && n.Complete && n.Witness == nil })
	switch {
	case with == nil:
	case failing != nil && r.count((*Node).Votes) == 1:
		r.add(CodeNoWitness, failing,
			fmt.Sprintf("%s cannot use its --witness, so a second node would add no failover: %s.", failing.Label(), failing.Witness.Error),
			"Give it access to "+failing.Witness.Location+", or restart it with another --witness.")
	case without >= 0:
		n := &r.Nodes[without]
		r.add(CodeNoWitness, n, text+": "+n.Label()+" runs without --witness.",
			"Give it the same --witness as "+with.Label()+", and restart it. The witness is then added within seconds.")
	case failing != nil:
		r.add(CodeNoWitness, nil, text+": "+failing.Witness.Error+".", next)
	default:
		r.add(CodeNoWitness, nil, text+".", next)
	}
}
