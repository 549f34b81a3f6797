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

// addMigration reports an unfinished migration on the machine with this root. The server cannot,
// because only root may read the journal, and because the migration may have stopped it.
func addMigration(ctx context.Context, r *health.Report, root fs.FS) {
	switch p, err := switchover.ReadProgress(ctx, root); {
	case err != nil:
		r.Notes = append(r.Notes, fmt.Sprintf("Cannot check whether keelson migrate has finished (%v).", err))
	case p == nil:
	case p.Step != "":
		r.Verdict = health.Unhealthy
		if p.Local { // the advice for a stopped server or a CORRUPT alarm would do harm
			r.Problems = nil
		}
		r.Problems = slices.Insert(r.Problems, 0, clusterMigration(p))
	default:
		r.Verdict = health.Unhealthy
		r.Problems = append(r.Problems, health.Problem{
			Code: "migration-unfinished",
			Text: "A migration on this machine has not finished, so the Kubernetes API may be down.",
			Next: "Unless it is still running, run keelson migrate, or keelson migrate --back.",
		})
	}
}

func clusterMigration(p *switchover.Progress) health.Problem {
	command := "keelson migrate"
	if p.Back {
		command += " --back"
	}
	return health.Problem{
		Code: "migration-unfinished",
		Text: fmt.Sprintf("A migration has not finished, so the Kubernetes API may be down. The step is: %s. %s.", p.Step, strings.Join(p.Peers, ", ")),
		Next: fmt.Sprintf("Run %s on %s, except where it is still running or has finished. Do not disarm alarms or start services by hand.",
			command, strings.Join(p.Pending, ", ")),
	}
}
