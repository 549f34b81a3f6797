package status

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
)

// addMigration reports an unfinished or undone migration on the machine with this root. The server cannot,
// because only root may read the journal, and because the migration may have stopped it.
func addMigration(ctx context.Context, r *health.Report, root fs.FS) {
	serving := slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.Serving })
	p, err := switchover.ReadProgress(ctx, root, serving)
	if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("Cannot check whether keelson migrate has finished (%v).", err))
	}
	if fault := switchover.ReadWiring(root); fault != "" {
		r.Verdict = health.Unhealthy
		r.Problems = append(r.Problems, health.CodeUnwired.Problem(
			"The Kubernetes API on this machine may be down: "+fault+".",
			"Run keelson join here. If a tool has rewritten the files, give it keelson's endpoint: see docs/join.md#point-kubernetes-at-keelson-again."))
	}
	if p == nil {
		return
	}
	switch {
	case p.Pending != nil:
		r.Verdict = health.Unhealthy
		if p.Local || p.OnEtcd { // the advice for a stopped server or a CORRUPT alarm would do harm
			r.Problems = nil
		}
		r.Problems = slices.Insert(r.Problems, 0, clusterMigration(p))
	case p.OnEtcd && serving:
	case p.OnEtcd:
		r.Problems = []health.Problem{health.CodeRunsOnEtcd.Problem(
			"keelson does not answer, and Kubernetes on this node runs on etcd. Nothing is left to finish.",
			"To move to keelson, run keelson migrate on every control plane node.")}
	default:
		r.Verdict = health.Unhealthy
		r.Problems = append(r.Problems, health.CodeMigrationUnfinished.Problem(
			"A migration on this machine has not finished, so the Kubernetes API may be down.",
			"Unless it is still running, run keelson migrate, or keelson migrate --back."))
	}
}

func clusterMigration(p *switchover.Progress) health.Problem {
	command := "keelson migrate"
	if p.Back {
		command += " --back"
	}
	if p.Step == "" {
		return health.CodeMigrationWaiting.Problem(
			"A migration is waiting for the other nodes, and has changed nothing.",
			fmt.Sprintf("To begin, run %s on %s.", command, strings.Join(p.Pending, ", ")))
	}
	return health.CodeMigrationUnfinished.Problem(
		fmt.Sprintf("A migration has not finished, so the Kubernetes API may be down. The step is: %s. %s.", p.Step, strings.Join(p.Peers, ", ")),
		fmt.Sprintf("Run %s on %s, except where it is still running or has finished. Do not disarm alarms or start services by hand.",
			command, strings.Join(p.Pending, ", ")))
}
