package transfer

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

const importHelp = `Import copies data into keelson's datastore. Revisions stay the same, so clients can
continue with the resource versions that they know. It imports everything, or changes nothing.

If Kubernetes' data goes back in time, because the source is a scheduled snapshot or is
older than the data that --force replaces, import raises the revision as a restore does.

From:
  /var/lib/rancher/k3s    the directory of a stopped k3s, or kine's SQLite file;
                          import does not change it
  kine:postgres://…       kine's table in PostgreSQL or MySQL, with the endpoint
  kine:mysql://…          written as for kine and k3s (--datastore-endpoint)
  snapshot.db             a snapshot of etcd or keelson
  s3://bucket/name.db     a snapshot in S3-compatible storage; set
                          AWS_ACCESS_KEY_ID, AWS_ENDPOINT_URL_S3 and so on
  /var/lib/etcd           the data directory of a stopped etcd
  https://10.0.0.1:2379   a running etcd, keelson or kine; separate several
                          endpoints with commas
  /var/lib/keelson        the data directory of a stopped keelson
  keelson.db              its database, or a copy made with VACUUM INTO;
                          import does not change it
  postgres://…            keelson's data at any URL that --datastore accepts
To: a keelson data directory, or a database URL

Data from a server, and a database that cannot be read in place, is first copied to a
temporary file. The file is created next to the data directory or, if there is not
enough space, in TMPDIR or /var/tmp.`

const importExamples = `  # Preview the data of a stopped k3s, then import it
  keelson import --from=/var/lib/rancher/k3s --dry-run
  keelson import --from=/var/lib/rancher/k3s --to=/var/lib/keelson

  # From the etcd of a kubeadm cluster; stop its kube-apiserver first
  keelson import --from=https://127.0.0.1:2379 --to=/var/lib/keelson \
    --cacert=/etc/kubernetes/pki/etcd/ca.crt \
    --cert=/etc/kubernetes/pki/etcd/peer.crt \
    --key=/etc/kubernetes/pki/etcd/peer.key

  # With a password that the process list does not show
  KEELSON_FROM='kine:postgres://kine:secret@db/kine' \
    keelson import --to=/var/lib/keelson`

func newImport(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "import --from=SOURCE --to=DESTINATION",
		Short:   "Import the data of kine, etcd or another keelson",
		Long:    importHelp,
		Example: importExamples,
		Args:    cli.NoArgs,
	}
	cmd.Flags().SortFlags = false
	flags := addCopyFlags(cmd, "replace existing data; in a shared database, even while servers use it")
	cmd.Flags().Uint64("bump-revision", 0, "raise the revision by this `number` and mark it as compacted; "+
		"0 keeps it (default: raise it if Kubernetes' data goes back in time)")
	access := cli.AddAccessFlags(cmd, false)
	cmd.RunE = flags.runE(environ, access, func(ctx context.Context, from, to cli.Location) (err error) {
		to = importDestination(to)
		access.TempDir = to.TempDir()
		var target datalog.Target // nil if a dry run names no target
		if to.Kind != cli.KindNone {
			settings := driver.Config{Logger: cli.QuietLogger(cmd), ImportName: importName(ctx, from, to, access.Config)}
			if target, err = to.Target(&settings, flags.force); err != nil {
				return err
			}
		}
		sink := datalog.NewSink(target, datalog.Options{})
		var refused error
		if target != nil { // before reading, which may take long
			if refused = to.CheckSink(ctx, sink); refused != nil && !flags.dryRun {
				return refused
			}
		}
		src, err := access.Open(ctx, cmd, from, false)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, src.Close()) }()
		refused = cmp.Or(refused, to.CheckSpace(src.State()))
		var old copying.Replaced
		if flags.force {
			old = copying.InspectReplaced(ctx, cmd, to)
			copying.WarnIfMember(cmd, to.Directory())
		}
		by, err := importBump(ctx, cmd, from, src, old)
		if err != nil {
			return err
		}
		sink = datalog.NewSink(target, datalog.Options{BumpRevision: by})
		if flags.force {
			copying.WarnOfLosses(ctx, cmd, to, old.Revision, src.State().Revision+by, "which no snapshot contains")
		}
		if flags.dryRun {
			return cmp.Or(dryRun(ctx, cmd, from, src, sink.DryRun()), copying.WouldRefuse(refused))
		}
		if refused != nil {
			return refused
		}
		defer func() { err = errors.Join(err, restore.GiveToOwner(to.Data, "")) }()
		count, err := copying.Copy(ctx, cmd, src, sink, "importing")
		if err != nil {
			return to.Explain(err)
		}
		printCopied(cmd, from, count)
		copying.WarnOfQuota(cmd, count, 0)
		copying.WarnIfAuthOff(cmd, old, false, src)
		for _, a := range sink.Dropped() {
			cli.Warnf(cmd, "the alarm %s of member %x was not imported: a server raises it again if necessary", pb.AlarmType(a.Alarm), a.Member)
		}
		return importPurges(ctx, cmd, restore.FromFile(src, from.Address, lineage.Catalog{}), to)
	})
	return cmd
}

// importBump returns how far the import raises the revision, and reports that.
func importBump(ctx context.Context, cmd *cobra.Command, from cli.Location, src snapshot.Source, old copying.Replaced) (int64, error) {
	if chosen, _ := cmd.Flags().GetUint64("bump-revision"); cmd.Flags().Changed("bump-revision") { // the flag exists
		return int64(min(chosen, math.MaxInt64)), nil // the sink refuses too large a number
	}
	revision := src.State().Revision
	_, isBackup := inventory.ParseFile(from.Address)
	mayBeAhead := old.Revision > revision || old.Obstacle != ""
	if !isBackup && !mayBeAhead {
		return 0, nil
	}
	if isKubernetes, err := restore.IsKubernetes(ctx, src); !isKubernetes {
		return 0, err
	}
	by := max(bump.ByClock(), old.Revision+bump.Restore-revision)
	cli.Notef(cmd, "Kubernetes may have seen later data, so the import raises the revision to %d, and clients list again", revision+by)
	return by, nil
}

// importName returns a name that records where the data comes from, as after a restore. Without one, it would be a stranger
// to the backups of its source. Data of unknown origin continues only the backups of the same machine.
func importName(ctx context.Context, from, to cli.Location, c remote.Config) string {
	switch from.Kind {
	case cli.KindData:
		return cmp.Or(lineage.RestoredName(nameOfData(from.Directory())), lineage.OrphanName())
	case cli.KindServer:
		c.Endpoints = strings.Split(from.Address, ",")
		return lineage.RestoredName(probe.Series(ctx, c))
	case cli.KindFile, cli.KindS3:
		if scheduled, _ := inventory.ParseFile(from.Address); scheduled.ID != "" {
			return lineage.RestoredName(scheduled.ID)
		}
		if to.Directory() == "" { // it may have been saved by hand, for a move from SQLite
			return lineage.OrphanName()
		}
	}
	return ""
}

// nameOfData returns the name of the data in dir, or "" if that is unknown.
func nameOfData(dir string) string {
	if dir == "" {
		return ""
	}
	if recorded := lineage.Load(dir); recorded.Exists() {
		return recorded.Data
	}
	id, _ := os.ReadFile(filepath.Join(dir, layout.BackupID)) // an earlier release has no record
	return strings.TrimSpace(string(id))
}

// importPurges leaves the purges beside a scheduled snapshot for the next server to apply.
func importPurges(ctx context.Context, cmd *cobra.Command, from restore.Source, to cli.Location) error {
	if !from.Origin.Exists() {
		return nil
	}
	lost := copying.FindPurges(ctx, cmd, new(restore.Job), from)
	if len(lost) == 0 {
		return nil
	}
	local := ledger.Local{Dir: to.Directory(), Blobs: to.Data.History()}
	state, err := local.Load(ctx)
	if err != nil {
		return err
	}
	state.Lost = append(state.Lost, lost...)
	return local.Save(ctx, state)
}

// importDestination returns the location that import writes to. A directory that does not exist yet
// looks like a file.
func importDestination(p cli.Location) cli.Location {
	if _, err := os.Stat(p.Address); p.Kind == cli.KindFile && errors.Is(err, fs.ErrNotExist) {
		return cli.DataLocation(registry.Directory(p.Address))
	}
	return p
}
