package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/units"
)

// judgeMembers compares the members with the cluster's roster.
func (r *Report) judgeMembers() {
	for i := range r.Nodes {
		n := &r.Nodes[i]
		r.judgeKeptOut(n)
		if n.Nonvoter && n.Serving {
			r.add(CodeNoVote, n, n.Label()+" has no vote, because its Kubernetes Node was deleted, so it cannot stand in for a node that fails.",
				"To keep the machine, restart its kubelet or k3s, which registers the Node again. "+
					"It gets its vote back only while the cluster has fewer voters than its size. "+
					"To retire it, switch it off now, and run: keelson member remove "+r.wordFor(n))
		}
	}
	r.judgeSize()
}

// judgeKeptOut reports the machines that the leader has refused. One with a Node is a part of Kubernetes that has no data.
func (r *Report) judgeKeptOut(leader *Node) {
	for _, k := range leader.KeptOut {
		text := fmt.Sprintf("%s asked to join %s ago, and is kept out, because %s.", k.Name, units.Span(r.Time.Sub(k.Asked).Abs()), k.Why)
		next := "To make it a node again, run keelson join on " + k.Name + "."
		if k.Node == "" {
			r.warn(CodeKeptOut, nil, text, next+" If it is retired, no action is needed.")
			continue
		}
		r.add(CodeKeptOut, nil, text+" It is a Node of Kubernetes, but its API server has no data.",
			next+" If it is retired, switch it off, and run: kubectl delete node "+shellquote.Word(k.Node)).Node = k.Name
	}
}

// judgeSize finds missing members, and surplus voters, which can become necessary for a majority.
func (r *Report) judgeSize() {
	voters, size := r.count((*Node).Votes), 0
	var order []string
	for _, n := range r.Nodes {
		if n.Serving { // another node's list may be out of date
			size, order = max(size, n.ClusterSize), append(order, n.Newest...)
		}
	}
	lower := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Serving && n.SizeSetting > 0 && n.SizeSetting < size })
	allServe := r.count(func(n *Node) bool { return n.Votes() && !n.Serving }) == 0 // otherwise the surplus has its own finding
	switch {
	case size > len(r.Nodes):
		r.add(CodeTooFew, nil, fmt.Sprintf("The cluster has %s, but its size is %d.", plural(len(r.Nodes), "member"), size),
			"Start the missing nodes, or add them with keelson join. "+
				fmt.Sprint("If the cluster was shrunk on purpose, run: keelson member resize ", len(r.Nodes)))
	case size > 0 && voters > size && allServe:
		text := fmt.Sprintf("The cluster has %s, which is %d more than its size of %d.", plural(voters, "voter"), voters-size, size)
		r.add(CodeTooMany, nil, text+" "+r.nameSurplus(order, voters-size),
			fmt.Sprintf("If the cluster has grown on purpose, run: keelson member resize %d. ", voters)+
				"Otherwise choose the machine that was replaced or has come back by accident, which need not be the last to have joined. "+
				"Before you switch it off, run keelson member remove with its name.")
	case lower >= 0:
		n := &r.Nodes[lower]
		r.warn(CodeClusterSize, nil, fmt.Sprintf("The cluster has the size %d, but %s has --cluster-size=%d.", size, n.Label(), n.SizeSetting),
			"Raise that setting before its next restart, or nodes that lose their disks can start a second cluster.")
	}
}

// nameSurplus names the voters that have joined last. order has the newest first, and lacks those that have no Node yet.
func (r *Report) nameSurplus(order []string, surplus int) string {
	voters := slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return !n.Votes() })
	age := func(n Node) int { return slices.Index(order, n.ID) }
	slices.SortStableFunc(voters, func(a, b Node) int { return cmp.Compare(age(a), age(b)) })
	var names []string
	for _, n := range voters {
		if age(n) <= age(voters[surplus-1]) {
			names = append(names, n.Label())
		}
	}
	if len(names) > surplus {
		return "The surplus is among " + strings.Join(names, ", ") + "."
	}
	return "The surplus, by the order of joining, is " + strings.Join(names, ", ") + "."
}

// wordFor returns the argument of keelson member remove for a node.
func (r *Report) wordFor(n *Node) string {
	isRefused := func(o *Node) bool { return slices.Contains(o.Ambiguous, n.ID) || o.Name == n.Name && o.ID != n.ID }
	if n.Name == "" || n.Name[0] == '-' || r.count(isRefused) > 0 {
		return n.ID
	}
	return shellquote.Word(n.Name)
}
