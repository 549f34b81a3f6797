package cluster

import (
	"context"

	"github.com/keelson-io/keelson/internal/lease/deadlines"
)

// Deadlines returns the role of the lessor that the log's Lead runs.
func (n *Node) Deadlines() deadlines.Keeper { return lessorRole{n} }

// lessorRole implements deadlines.Keeper with the terms of Raft.
type lessorRole struct{ node *Node }

// Term mixes in the cluster's ID, because the data may come from a cluster with other terms.
func (r lessorRole) Term(context.Context) (deadlines.Term, error) {
	term, cluster := r.node.lessorTerm.Load(), r.node.id.Cluster
	return deadlines.Term{Number: cluster ^ term, Previous: cluster ^ r.node.newest().TermBefore(term)}, nil
}

// Confirm leaves the work to package server, which confirms the leadership once for many renewals.
func (lessorRole) Confirm(context.Context) (bool, error) { return true, nil }
