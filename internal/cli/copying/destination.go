package copying

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/embed"
)

// WarnOfLosses says what --force is about to lose besides keys. revision is that of the new
// data. It is silent about what it cannot read, because replaced data is often damaged.
func WarnOfLosses(ctx context.Context, cmd *cobra.Command, to cli.Location, old, revision int64, ofHistory string) {
	if to.Kind != cli.KindData {
		return
	}
	defer to.StartWait(ctx).End()
	if old > revision {
		cli.Warnf(cmd, "the revision goes back from %d to %d, so clients that have seen later revisions would miss changes. Before clients connect, use keelson snapshot restore with --force --bump-revision=%d --mark-compacted. In a cluster, use the same number on every node: the largest that any of them prints",
			old, revision, max(bump.ByClock(), old+1))
	}
	if HasHistory(ctx, to) {
		cli.Warnf(cmd, "--force deletes the retained history of %s, %s", to, ofHistory)
	}
}

// FindPurges tells the job of the purges beside the backups, and warns of all that the source lacks. It returns those.
func FindPurges(ctx context.Context, cmd *cobra.Command, job *restore.Job, from restore.Source) purge.List {
	keys, _ := cli.Keys(cmd) // FindPurges reports a key that it lacks
	if err := job.FindPurges(ctx, from, keys, cli.LocationOfBackup(ctx, from.Address)...); err != nil {
		cli.Warnf(cmd, "purged values can return, because the record of a purge cannot be read: %v", err)
	}
	lost := job.LostPurges(ctx, from)
	ranges := lost.Ranges()
	if len(ranges) == 0 {
		return nil
	}
	const maxNamed = 10
	var names []string
	for _, r := range ranges[:min(len(ranges), maxNamed)] {
		names = append(names, printable.Line(r.From))
	}
	if len(ranges) > maxNamed {
		names = append(names, fmt.Sprintf("and %d more", len(ranges)-maxNamed))
	}
	cli.Warnf(cmd, "the backup is from before a purge of %s, so purged values can become current again: "+
		"after the restore, change those objects and purge them again", strings.Join(names, ", "))
	return lost
}

// HasHistory is also true if the history cannot be listed, since a restore must then keep a copy, or warn.
func HasHistory(ctx context.Context, at cli.Location) bool {
	history := at.Data.History()
	if history == nil {
		return false
	}
	segments, err := history.List(ctx)
	maps.DeleteFunc(segments, func(name string, _ int64) bool {
		return strings.HasPrefix(name, protection.BlobPrefix) || strings.HasPrefix(name, ledger.BlobPrefix)
	})
	return len(segments) > 0 || err != nil
}

// WarnOfQuota warns if a server with this --quota-backend-bytes may refuse to add to the data.
// Half-empty pages can double the size of the records in a database.
func WarnOfQuota(cmd *cobra.Command, count *Tally, quota int64) {
	size := count.bytes + cli.RowBytes*count.Versions
	if quota = cmp.Or(quota, embed.DefaultQuotaBytes); quota > 0 && 2*size >= quota {
		cli.Warnf(cmd, "with its old versions, the data needs between %s and %s, and a server refuses all writes above its quota of %s. "+
			"Before the first start, set --quota-backend-bytes=%dGiB. You can lower it once a compaction has removed the old versions",
			printable.Bytes(size), printable.Bytes(2*size), printable.Bytes(quota), 3*size>>30+1)
	}
}

// ReplacedLogger is for reading data that is being replaced. The warnings of a source advise on
// restoring from it, so they do not apply.
func ReplacedLogger(cmd *cobra.Command) *logrus.Entry {
	log := cli.QuietLogger(cmd)
	log.Logger.SetLevel(logrus.ErrorLevel)
	return log
}

// WarnIfMember warns if the data in dir, which is about to become a single server's, belongs to
// a node with other members. dir is empty for a shared database.
func WarnIfMember(cmd *cobra.Command, dir string) {
	if dir == "" || layout.Inspect(dir).Marker != layout.Shared {
		return
	}
	cli.Warnf(cmd, "%s belongs to a cluster node that has or had other members. This command makes it a separate store. To restore a cluster, use keelson restore (docs/restore.md#a-cluster)", dir)
}
