package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/storage/repair"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
)

// restoreCommand has the settings of keelson snapshot restore.
type restoreCommand struct {
	data          *cli.DataFlags
	force, dryRun bool
	skipHashCheck bool
	withoutAuth   bool
	bumpRevision  uint64
	markCompacted bool

	replaced   snapshot.State // the revisions of the data that --force replaces; 0 if unknown
	name       string         // of the restored data
	copying    bool           // the data may have been changed
	selection  selection
	query      continuous.Query
	continuous *continuous.Backup         // nil for a snapshot
	plan       *continuous.ClusterRestore // nil unless the restore is recorded in the backup
}

func newRestore(environ []string) *cobra.Command {
	var r restoreCommand
	cmd := &cobra.Command{
		Use:     "restore FILE",
		Short:   "Restore a snapshot, or etcd's db file, into keelson's data",
		Long:    restoreHelp,
		Example: restoreExamples,
		Args:    oneFile,
		PreRunE: expandFile(environ),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			to, err := r.data.Location(cmd, environ)
			if err != nil {
				return err
			}
			if err := r.check(); err != nil {
				return err
			}
			if _, err := r.target(cmd, to, ""); err != nil { // usage errors come before the backup is read
				return err
			}
			ctx, stop := cli.Interruptible(cmd)
			defer stop()
			defer func() {
				if err != nil && ctx.Err() != nil && !r.copying { // the error would blame the backup or its storage
					err = errors.New("interrupted: nothing was changed")
				}
			}()
			ctx = r.data.WithS3(ctx)
			if r.query, err = r.selection.query(cmd, r.severalNodes()); err != nil {
				return err
			}
			var from cli.Location
			if r.continuous, from, err = locate(ctx, cmd, args[0], r.query); err != nil {
				return err
			}
			if r.name, err = r.restoredName(ctx, from); err != nil {
				return err
			}
			target, err := r.target(cmd, to, r.name)
			if err != nil {
				return err
			}
			return r.run(ctx, cmd, from, to, target)
		},
	}
	cmd.Flags().SortFlags = false
	r.data = cli.AddDataFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.force, "force", false, "replace existing data; in a shared database, even while servers use it")
	f.BoolVar(&r.dryRun, "dry-run", false, "read and check everything, print the totals, and write nothing; the exit code is 1 if the restore would be refused now; a database's privileges and missing tables are not checked")
	f.BoolVar(&r.skipHashCheck, "skip-hash-check", false, "accept a file without a trailing checksum, such as the db file in etcd's data directory, and check its structure instead; a checksum that is present must match")
	f.BoolVar(&r.withoutAuth, "without-auth", false, "leave out users and roles: anyone who can reach the server has full access")
	f.Uint64Var(&r.bumpRevision, "bump-revision", 0, "raise the revision by this `number`, so that clients that have seen later revisions list again; needs --mark-compacted")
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

// target returns the target that writes the data at to, under a name that may be empty.
func (r *restoreCommand) target(cmd *cobra.Command, to cli.Location, name string) (datalog.Target, error) {
	server, typed := &r.data.Config.Server, r.data.Flags.Changed
	cfg := &datastore.Config{Name: server.Name, Logger: cli.QuietLogger(cmd), ImportName: name}
	switch {
	case typed("initial-cluster") && server.Cluster.InitialCluster == "": // an empty variable
		return nil, config.Usagef("--initial-cluster does not have this node, %q: set --name", server.Name)
	case typed("initial-cluster"):
		cfg.Cluster = server.Cluster
	case typed("initial-advertise-peer-urls"):
		return nil, config.Usagef("--initial-advertise-peer-urls is for a cluster node: add --initial-cluster name=peer-URL,…")
	case typed("initial-cluster-token") || server.Cluster.InitialClusterToken != datastore.DefaultClusterToken:
		cfg.Cluster.InitialClusterToken = server.Cluster.InitialClusterToken
	}
	return to.Target(cfg, r.force)
}

func (r *restoreCommand) check() error {
	switch {
	case r.markCompacted != (r.bumpRevision > 0):
		return config.Usagef("--bump-revision and --mark-compacted belong together: use both or neither")
	case r.bumpRevision > math.MaxInt64:
		return config.Usagef("--bump-revision %d is too large", r.bumpRevision)
	}
	return nil
}

func (r *restoreCommand) run(ctx context.Context, cmd *cobra.Command, from, to cli.Location, target datalog.Target) (err error) {
	walDir := ""
	if r.data.Flags.Changed("initial-cluster") {
		walDir = r.data.Config.Server.Cluster.WALDir
	}
	refused := cmp.Or(to.CheckSink(ctx, datalog.NewSink(target, datalog.Options{})), checkWritable(walDir)) // before reading the file, which may be large
	if refused == nil && r.force && r.withoutAuth {
		refused = checkUnprotected(ctx, cmd, to)
	}
	if refused != nil && !r.dryRun {
		return refused
	}
	if r.force {
		r.replaced = stateOf(ctx, to)
	}
	src, err := r.open(ctx, cmd, from, to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	var seed continuous.Seed
	target = r.seeding(src, to, target, &seed)
	sink := datalog.NewSink(target, datalog.Options{BumpRevision: int64(r.bumpRevision)})
	count, verb := newTally(sink), "restoring"
	if r.dryRun {
		count.to, verb = sink.DryRun(), "checking"
	}
	if refused == nil && r.force {
		if refused = checkNotTenant(ctx, cmd, to, src.State()); refused == nil {
			refused = r.keepUnshipped(ctx, cmd, to)
		}
	}
	if refused = cmp.Or(refused, to.CheckSpace(src.State())); refused != nil && !r.dryRun {
		return refused
	}
	kept := src
	if r.withoutAuth {
		kept = reset{src}
	}
	if r.force {
		r.warnOfForce(ctx, cmd, to, src.State().Revision)
	}
	if !r.dryRun { // a failure leaves files, too
		defer func() { err = errors.Join(err, giveToOwner(to, walDir)) }()
	}
	p := cli.StartProgress(cmd.ErrOrStderr(), verb, src.State().Records)
	r.copying = true
	_, err = snapshot.Copy(ctx, count, kept, p.Report)
	p.End()
	if err != nil {
		if errors.Is(err, snapshot.ErrInvalid) {
			r.copying = false
			return fmt.Errorf("%s: nothing was changed: %w", from, err)
		}
		return to.Explain(err)
	}
	warnIfAuthOff(cmd, r.force || slices.ContainsFunc([]string{"at", "revision", "timeline"}, cmd.Flags().Changed), kept)
	warnOfQuota(cmd, count, r.data.Config.Server.QuotaBackendBytes)
	current, compacted := sink.Revision()
	if r.dryRun {
		cli.Printf(cmd, "%s is intact: revision %d, compacted %d, %s", from, current, compacted, count)
		return wouldRefuse(refused)
	}
	if seed.Data != "" {
		_ = seed.Save(to.Directory()) // otherwise the new timeline can be restored once it has a full copy
	}
	if r.plan != nil {
		if err := r.plan.Finish(ctx); err != nil {
			return fmt.Errorf("the data is restored, but that is not recorded in the backup; run the restore again with --force: %w", err)
		}
	}
	for _, a := range sink.Dropped() {
		cli.Warnf(cmd, "the alarm %s of member %x in the snapshot was not restored: a server raises it again if necessary", pb.AlarmType(a.Alarm), a.Member)
	}
	cli.Printf(cmd, "restored %s into %s: revision %d, compacted %d, %s", from, to, current, compacted, count)
	return nil
}

// seeding returns the target to restore into. Afterwards, seed tells a single server where its data came from.
func (r *restoreCommand) seeding(src snapshot.Source, to cli.Location, target datalog.Target, seed *continuous.Seed) datalog.Target {
	switch from, ok := src.(*continuous.Source); {
	case to.Directory() == "" || r.data.Flags.Changed("initial-cluster"):
	case !ok:
		*seed = continuous.SnapshotSeed(r.name, src.State().Revision)
	case !r.withoutAuth:
		return from.Seeding(target, r.name, seed)
	}
	return target
}

// warnOfForce says what is lost besides keys. revision is that of the backup.
func (r *restoreCommand) warnOfForce(ctx context.Context, cmd *cobra.Command, to cli.Location, revision int64) {
	if !r.data.Flags.Changed("initial-cluster") {
		warnIfMember(cmd, to.Directory())
	}
	warnOfLosses(ctx, cmd, to, r.replaced.Revision, revision+min(int64(r.bumpRevision), math.MaxInt64-revision))
}

// reset is a source without users and roles. Its auth revision continues, so that JWTs of the
// old users are too old for new users of the same names.
type reset struct{ snapshot.Source }

func (r reset) State() snapshot.State {
	state := r.Source.State()
	state.Auth, _ = auth.Load(false, state.Auth.Revision(), nil, nil) // the source has checked the revision
	return state
}

// open opens and verifies the data. With an error, the result may be a typed nil.
func (r *restoreCommand) open(ctx context.Context, cmd *cobra.Command, from, to cli.Location) (snapshot.Source, error) {
	if r.continuous != nil {
		return r.readContinuous(ctx, cmd, to)
	}
	if from.Kind == cli.KindFile {
		return cli.OpenFile(ctx, cmd, from.Address, r.skipHashCheck)
	}
	access := cli.AccessFlags{TempDir: to.TempDir()}
	fetched, err := access.OpenS3(ctx, cmd, from)
	src, _ := fetched.(*etcdfile.Reader) // nil after an error
	return cli.Verified(ctx, cmd, from.Address, src, err, r.skipHashCheck)
}

// warnIfAuthOff warns if src is open data that replaces other data or a later state, which may
// have been protected. It does not rely on the replaced data, since that is often damaged.
func warnIfAuthOff(cmd *cobra.Command, replaces bool, src snapshot.Source) {
	if state := src.State(); replaces && !state.Auth.Enabled() {
		cli.Warnf(cmd, "%s", repair.AuthOff)
	}
}
