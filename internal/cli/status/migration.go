package status

import (
	"fmt"
	"io/fs"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
)

// addMigration reports an unfinished migration on the machine with this root. The server cannot,
// because only root may read the journal, and because the migration may have stopped it.
func addMigration(r *health.Report, root fs.FS) {
	switch unfinished, err := switchover.IsUnfinished(root); {
	case err != nil:
		r.Notes = append(r.Notes, fmt.Sprintf("Cannot check whether keelson migrate has finished (%v).", err))
	case unfinished:
		r.Verdict = health.Unhealthy
		r.Problems = append(r.Problems, health.Problem{
			Code: "migration-unfinished",
			Text: "A migration on this machine has not finished, so the Kubernetes API may be down.",
			Next: "Unless it is still running, run keelson migrate, or keelson migrate --back.",
		})
	}
}
