package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// restoreCommand is keelson snapshot restore.
type restoreCommand struct {
	restore.Job
	data          *cli.DataFlags
	selection     selection
	skipHashCheck bool
	bumpRevision  uint64
	markCompacted bool

	query   continuous.Query
	old     copying.Replaced
	copying bool // the data may have been changed
}

func newRestore(environ []string) *cobra.Command {
	r := restoreCommand{Job: restore.Job{Exact: true}}
	cmd := &cobra.Command{
		Use:     "restore FILE",
		Short:   "Restore a snapshot, or etcd's db file, into keelson's data",
		Long:    restoreHelp,
		Example: restoreExamples,
		Args:    oneFile,
		PreRunE: expandFile(environ),
		RunE: func(cmd *cobra.Command, args []string) error {
			to, err := r.data.Location(cmd, environ)
			if err != nil {
				return err
			}
			if err := r.parse(cmd, to); err != nil { // usage errors come before the backup is read
				return err
			}
			h := cli.HostOf(cmd.Context())
			if !r.DryRun && r.data.ShadowedService(h) != nil {
				return config.Usagef("to restore the installed service, run keelson restore %s. To restore elsewhere, add --data-dir",
					shellquote.Path(args[0]))
			}
			if service, _ := installed.Find(h.Files(), ""); service != nil && !r.data.Changed() && !r.DryRun {
				cli.Warnf(cmd, "this restores into %s, which the installed service does not use: "+
					"to restore the service, run keelson restore %s", to, shellquote.Path(args[0]))
			}
			ctx, stop := cli.Interruptible(cmd)
			defer stop()
			if err = r.run(r.data.WithS3(ctx), cmd, args[0], to); err != nil && ctx.Err() != nil && !r.copying {
				return errors.New("interrupted: nothing was changed") // err would blame the backup or its storage
			}
			return err
		},
	}
	cmd.Flags().SortFlags = false
	r.data = cli.AddDataFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.Replace, "force", false, "replace existing data; in a shared database, even while servers use it")
	f.BoolVar(&r.DryRun, "dry-run", false, "read and check everything, print the totals, and write nothing; the exit code is 1 if the restore would be refused now; a database's privileges and missing tables are not checked")
	f.BoolVar(&r.skipHashCheck, "skip-hash-check", false, "accept a file without a trailing checksum, such as the db file in etcd's data directory, and check its structure instead; a checksum that is present must match")
	f.BoolVar(&r.WithoutAuth, "without-auth", false, "leave out users and roles: anyone who can reach the server has full access")
	f.Uint64Var(&r.bumpRevision, "bump-revision", 0, "raise the revision by exactly this `number`, which needs --mark-compacted; "+
		"0 keeps a snapshot's revision (default: raise it if the data is Kubernetes')")
	f.BoolVar(&r.markCompacted, "mark-compacted", false, "compact everything before the raised revision; needs --bump-revision")
	r.selection.addFlags(cmd)
	f.AddFlag(r.data.Flags.Lookup(cli.IdentityFlag))
	f.AddFlag(r.data.Flags.Lookup("snapshot-s3-sse"))
	for _, name := range clusterFlagNames {
		f.AddFlag(r.data.Flags.Lookup(name))
	}
	f.Lookup("wal-dir").Usage = "`directory` for the restored node's Raft log, as on its server (default: the data directory, also with --force)"
	return cmd
}

// clusterFlagNames are the server's flags that restore the data for a node of a new
// cluster.
var clusterFlagNames = []string{"initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls", "wal-dir"}

// parse completes the job and the query from the flags.
func (r *restoreCommand) parse(cmd *cobra.Command, to cli.Location) (err error) {
	server, typed := &r.data.Config.Server, r.data.Flags.Changed
	r.To, r.Bump, r.BumpChosen = to.Data, int64(r.bumpRevision), cmd.Flags().Changed("bump-revision")
	r.Config = driver.Config{Host: cli.HostOf(cmd.Context()), Name: server.Name, Logger: cli.QuietLogger(cmd)}
	switch {
	case r.markCompacted != (r.bumpRevision > 0):
		return config.Usagef("--bump-revision and --mark-compacted belong together: use both or neither")
	case r.bumpRevision > math.MaxInt64:
		return config.Usagef("--bump-revision %d is too large", r.bumpRevision)
	case typed("initial-cluster") && server.Cluster.InitialCluster == "": // an empty variable
		return config.Usagef("--initial-cluster does not have this node, %q: set --name", server.Name)
	case typed("initial-cluster"):
		r.Config.Cluster = server.NodeConfig()
	case typed("initial-advertise-peer-urls"):
		return config.Usagef("--initial-advertise-peer-urls is for a cluster node: add --initial-cluster name=peer-URL,…")
	case typed("initial-cluster-token") || server.Cluster.InitialClusterToken != driver.DefaultClusterToken:
		r.Config.Cluster.InitialClusterToken = server.Cluster.InitialClusterToken
	}
	if _, err = to.Target(new(r.Config), r.Replace); err == nil {
		r.query, err = r.selection.query(cmd, r.SeveralNodes())
	}
	return err
}

// run restores the backup at location. A dry run continues after a refusal, and reports it at the end.
func (r *restoreCommand) run(ctx context.Context, cmd *cobra.Command, location string, to cli.Location) (err error) {
	found, from, err := locate(ctx, cmd, location, r.query)
	if err != nil {
		return err
	}
	found.Learn(lineage.Load(to.Directory()))
	r.Backup, r.Known, r.Writer = found.Log, found.Catalog, writerOf(cli.HostOf(ctx), r.data, to)
	refused := r.checkTarget(ctx, cmd, to) // before reading the file, which may be large
	if refused != nil && !r.DryRun {
		return refused
	}
	if r.Replace {
		r.old = copying.InspectReplaced(ctx, cmd, to)
		r.Replaced = r.old.Revision
	}
	src, err := r.open(ctx, cmd, found, from, to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	noteOrigin(cmd, src.Origin)
	found.warnOfLaterStates(cmd, src)
	state := src.State()
	if refused == nil && r.Replace {
		if refused = checkNotTenant(ctx, cmd, &r.Job, state); refused == nil {
			refused = r.keepReplaced(ctx, cmd, to, state)
		}
	}
	if refused = cmp.Or(refused, to.CheckSpace(state)); refused != nil && !r.DryRun {
		return refused
	}
	if r.Replace && !r.IsNode() {
		copying.WarnIfMember(cmd, to.Directory())
	}
	if err = r.write(ctx, cmd, src, from, to); r.DryRun {
		return cmp.Or(err, copying.WouldRefuse(refused))
	}
	return errors.Join(err, restore.GiveToOwner(r.To, r.Config.Cluster.WALDir)) // a failure leaves files, too
}

// checkTarget returns why any backup would be refused.
func (r *restoreCommand) checkTarget(ctx context.Context, cmd *cobra.Command, to cli.Location) error {
	target, err := r.Target()
	if err == nil {
		err = cmp.Or(to.CheckSink(ctx, datalog.NewSink(target, datalog.Options{})), restore.CheckWALDir(r.Config.Cluster.WALDir))
	}
	if err != nil {
		return err
	}
	defer to.StartWait(ctx).End()
	if exposes, err := r.ExposesKeys(ctx, copying.ReplacedLogger(cmd)); !exposes {
		return err
	}
	return fmt.Errorf("nothing was changed: servers use %s, and --without-auth would make them serve every key without a login: "+
		"stop them all, and try again; a server that has crashed counts for up to 15 s", to)
}

func checkNotTenant(ctx context.Context, cmd *cobra.Command, job *restore.Job, backup mvcc.State) error {
	to := cli.DataLocation(job.To)
	defer to.StartWait(ctx).End()
	tenant, err := job.LoneTenant(ctx, backup, copying.ReplacedLogger(cmd))
	if tenant == "" {
		return err
	}
	return fmt.Errorf("nothing was changed: the backup has only the tenant %s, and would replace everything in %s: "+
		"start the server and use keelson tenant restore, or restore into a new place", tenant, to)
}

// write restores src, and prints the result.
func (r *restoreCommand) write(ctx context.Context, cmd *cobra.Command, src restore.Source, from, to cli.Location) error {
	var count *copying.Tally
	var written *datalog.Sink
	if !r.DryRun { // opening the old data could change it
		copying.FindPurges(ctx, cmd, &r.Job, src)
	}
	err := r.Run(ctx, src, func(kept snapshot.Source, sink *datalog.Sink) (err error) {
		r.warnOfRevision(ctx, cmd, to)
		into, verb := snapshot.Sink(sink), "restoring"
		if r.DryRun {
			into, verb = sink.DryRun(), "checking"
		}
		count, err = copying.Copy(ctx, cmd, kept, into, verb)
		written, r.copying = sink, !errors.Is(err, snapshot.ErrInvalid)
		if err == nil {
			copying.WarnIfAuthOff(cmd, r.old, r.selection != selection{}, kept)
		}
		return err
	})
	switch {
	case errors.Is(err, restore.ErrUnreserved):
		return fmt.Errorf("nothing was changed: %w; allow writing to the backup, set --snapshot-s3-sse if the bucket requires it, "+
			"or restore every node with --bump-revision=%d --mark-compacted", err, bump.ByClock())
	case errors.Is(err, restore.ErrBehind):
		return fmt.Errorf("nothing was changed: %w, as after an earlier restore: "+
			"restore every node with --force --bump-revision=%d --mark-compacted", err, r.Replaced+bump.ByClock())
	case errors.Is(err, restore.ErrUnfinished):
		return fmt.Errorf("the data is restored, but that is not recorded in the backup; run the restore again with --force: %w", err)
	case errors.Is(err, snapshot.ErrInvalid):
		return fmt.Errorf("%s: nothing was changed: %w", from, err)
	case err != nil:
		return to.Explain(err)
	}
	copying.WarnOfQuota(cmd, count, r.data.Config.Server.QuotaBackendBytes)
	current, compacted := written.Revision()
	if r.DryRun {
		cli.Printf(cmd, "%s is intact: revision %d, compacted %d, %s", from, current, compacted, count)
		return nil
	}
	warnIfHistoryLost(cmd, r.Result)
	for _, a := range written.Dropped() {
		cli.Warnf(cmd, "the alarm %s of member %x in the snapshot was not restored: a server raises it again if necessary", pb.AlarmType(a.Alarm), a.Member)
	}
	cli.Printf(cmd, "restored %s into %s: revision %d, compacted %d, %s", from, to, current, compacted, count)
	return nil
}

// warnOfRevision reports the consequences of the new revision, before the data is replaced.
func (r *restoreCommand) warnOfRevision(ctx context.Context, cmd *cobra.Command, to cli.Location) {
	switch {
	case r.Result.Unreserved != nil:
		cli.Warnf(cmd, "this restore is not recorded in the backup, so a later one needs a higher --bump-revision: %v", r.Result.Unreserved)
	case r.Backup != nil && r.DryRun && r.SeveralNodes() && r.bumpRevision == 0:
		cli.Notef(cmd, "the restore of a cluster needs write access to the backup, which a dry run does not test")
	}
	if r.Result.Repeated {
		cli.Warnf(cmd, "this node was restored before, so it gets a higher revision: restore the other nodes again, until all print revision %d", r.Result.Revision)
	}
	if r.Replace {
		copying.WarnOfLosses(ctx, cmd, to, r.Replaced, r.Result.Revision, "except for the past of the restored state")
	}
}

// open opens and verifies the data.
func (r *restoreCommand) open(ctx context.Context, cmd *cobra.Command, found catalog, from, to cli.Location) (restore.Source, error) {
	if r.Backup != nil {
		return r.readContinuous(ctx, cmd, found, to)
	}
	file, err := openSnapshot(ctx, cmd, from, to, r.skipHashCheck)
	return restore.FromFile(file, from.Address, r.Known), err
}

func openSnapshot(ctx context.Context, cmd *cobra.Command, from, to cli.Location, skipHashCheck bool) (snapshot.Source, error) {
	if from.Kind == cli.KindFile {
		return cli.OpenFile(ctx, cmd, from.Address, skipHashCheck)
	}
	access := cli.AccessFlags{TempDir: to.TempDir()}
	src, err := access.OpenS3(ctx, cmd, from)
	return cli.Verified(ctx, cmd, from.Address, src, err, skipHashCheck)
}

func warnIfHistoryLost(cmd *cobra.Command, result restore.Result) {
	if result.HistoryLost != nil {
		cli.Warnf(cmd, "the retained history starts again: %v", result.HistoryLost)
	}
}
