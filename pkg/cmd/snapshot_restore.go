package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/repair"
	"github.com/keelson-io/keelson/internal/shellquote"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
)

// restoring has the settings of keelson snapshot restore.
type restoring struct {
	data          *dataFlags
	force, dryRun bool
	skipHashCheck bool
	withoutAuth   bool
	bumpRevision  uint64
	markCompacted bool
}

func newRestore(environ []string) *cobra.Command {
	var r restoring
	cmd := &cobra.Command{
		Use:     "restore FILE",
		Short:   "Restore a snapshot, or etcd's db file, into keelson's data",
		Long:    restoreHelp,
		Example: restoreExamples,
		Args:    oneFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			to, err := r.data.place(cmd, environ)
			if err != nil {
				return err
			}
			if err := r.check(); err != nil {
				return err
			}
			target, err := r.target(cmd, to)
			if err != nil {
				return err
			}
			from, err := parsePlace(args[0]) // for etcd's data directory, this is the file in it
			if err != nil {
				return err
			}
			if from.kind != placeFile && from.kind != placeS3 {
				return config.Usagef("%s is not a file in etcd's format: name a snapshot, or the data directory of a stopped etcd; for other places use keelson import", from)
			}
			ctx, stop := interruptible(cmd)
			defer stop()
			return r.run(ctx, cmd, from, to, target)
		},
	}
	cmd.Flags().SortFlags = false
	r.data = addDataFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.force, "force", false, "replace existing data; in a shared database, even while servers use it")
	f.BoolVar(&r.dryRun, "dry-run", false, "read and check everything, print how much it is, and write nothing; the exit code is 1 if the restore would be refused now")
	f.BoolVar(&r.skipHashCheck, "skip-hash-check", false, "accept a file without a checksum at its end, such as the db file in etcd's data directory, and check its structure instead; if there is a checksum, it must be right")
	f.BoolVar(&r.withoutAuth, "without-auth", false, "leave out users and roles: everybody who reaches the server may do everything")
	f.Uint64Var(&r.bumpRevision, "bump-revision", 0, "raise the revision by this `number`, so that clients that have seen later revisions list again; needs --mark-compacted")
	f.BoolVar(&r.markCompacted, "mark-compacted", false, "compact everything before the raised revision; needs --bump-revision")
	for _, name := range clusterFlagNames {
		f.AddFlag(r.data.all.Lookup(name))
	}
	return cmd
}

// clusterFlagNames are the server's flags that restore the data for a node of a new
// cluster.
var clusterFlagNames = []string{"initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls", "wal-dir"}

// target returns the target that writes the data at to.
func (r *restoring) target(cmd *cobra.Command, to place) (datalog.Target, error) {
	server, typed := &r.data.config.Server, r.data.all.Changed
	cfg := &datastore.Config{Name: server.Name, Logger: quietLogger(cmd)}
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
	return to.target(cfg, r.force)
}

func (r *restoring) check() error {
	switch {
	case r.markCompacted != (r.bumpRevision > 0):
		return config.Usagef("--bump-revision and --mark-compacted belong together: use both or neither")
	case r.bumpRevision > math.MaxInt64:
		return config.Usagef("--bump-revision %d is too large", r.bumpRevision)
	}
	return nil
}

func (r *restoring) run(ctx context.Context, cmd *cobra.Command, from, to place, target datalog.Target) (err error) {
	sink := datalog.NewSink(target, datalog.Options{BumpRevision: int64(r.bumpRevision)})
	refused := to.check(ctx, sink) // before reading the file, which may be large
	if refused != nil && !r.dryRun {
		return refused
	}
	count, verb := newTally(sink), "restoring"
	if r.dryRun {
		count.to, verb = sink.DryRun(), "checking"
	}
	src, err := r.open(ctx, cmd, from, to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	if refused = cmp.Or(refused, to.checkRoom(src.State())); refused != nil && !r.dryRun {
		return refused
	}
	kept := keptOf(src, r.withoutAuth)
	p := startProgress(cmd.ErrOrStderr(), verb, src.State().Records)
	_, err = snapshot.Copy(ctx, count, kept, p.report)
	p.end()
	if err != nil {
		if errors.Is(err, snapshot.ErrInvalid) {
			return fmt.Errorf("%s: nothing was changed: %w", from, err)
		}
		return to.explain(err)
	}
	warnIfOpened(cmd, r.force, kept)
	current, compacted := sink.Revision()
	if r.dryRun {
		say(cmd, "%s is whole: revision %d, compacted %d, %s", from, current, compacted, count)
		return wouldRefuse(refused)
	}
	for _, a := range sink.Dropped() {
		warn(cmd, "the alarm %s of member %x in the snapshot was not restored: a server raises it again if necessary", pb.AlarmType(a.Alarm), a.Member)
	}
	say(cmd, "restored %s into %s: revision %d, compacted %d, %s", from, to, current, compacted, count)
	walDir := ""
	if r.data.all.Changed("initial-cluster") {
		walDir = r.data.config.Server.Cluster.WALDir
	}
	warnIfRoots(cmd, to, walDir)
	return nil
}

// open opens the snapshot in a file or in S3, and verifies it.
func (r *restoring) open(ctx context.Context, cmd *cobra.Command, from, to place) (*etcdfile.Reader, error) {
	if from.kind == placeFile {
		return openFile(ctx, cmd, from.at, r.skipHashCheck)
	}
	access := accessFlags{aside: to.aside()}
	fetched, err := access.openS3(ctx, cmd, from)
	src, _ := fetched.(*etcdfile.Reader) // nil after an error
	return verified(ctx, from.at, src, err, r.skipHashCheck)
}

// openFile opens a file in etcd's format and verifies it.
func openFile(ctx context.Context, cmd *cobra.Command, file string, skipHashCheck bool) (*etcdfile.Reader, error) {
	src, err := verifyPath(ctx, cmd, file)
	if src, err = verified(ctx, file, src, err, skipHashCheck); err != nil {
		return nil, err
	}
	if err := checkWAL(cmd, file, src); err != nil {
		return nil, errors.Join(err, src.Close())
	}
	return src, nil
}

// verified explains err, the result of opening src, and refuses a file without a checksum.
func verified(ctx context.Context, file string, src *etcdfile.Reader, err error, skipHashCheck bool) (*etcdfile.Reader, error) {
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, errors.New("interrupted: nothing was changed")
	case err != nil:
		return nil, fmt.Errorf("nothing was changed: %w", err)
	case !src.HasChecksum() && !skipHashCheck:
		err := fmt.Errorf("%s: nothing was changed: the file has no checksum, but every snapshot has one; for the db file of a stopped etcd use --skip-hash-check", file)
		return nil, errors.Join(err, src.Close())
	}
	return src, nil
}

// checkWAL refuses the db file in etcd's data directory if it lacks writes that etcd has
// acknowledged.
func checkWAL(cmd *cobra.Command, file string, src *etcdfile.Reader) error {
	whole, err := filepath.EvalSymlinks(file)
	if err == nil {
		whole, err = filepath.Abs(whole)
	}
	if err != nil {
		return err
	}
	dir, ok := strings.CutSuffix(whole, etcddir.Database)
	if !ok {
		return nil
	}
	err = src.CheckWAL(filepath.Join(dir, etcddir.Log))
	switch {
	case errors.Is(err, etcdfile.ErrNoWAL):
		warn(cmd, "%s: etcd's write-ahead log is not in its data directory: if etcd was killed, its last writes are missing", file)
		return nil
	case err != nil:
		return fmt.Errorf("%s: nothing was changed: %w; if etcd was killed, start and stop it once more, or save a snapshot; to restore the file without these writes, copy it to another directory", file, err)
	}
	return nil
}

// keptOf returns src, without its users and roles if withoutAuth is set.
func keptOf(src snapshot.Source, withoutAuth bool) snapshot.Source {
	if withoutAuth {
		return snapshot.WithoutAuth(src)
	}
	return src
}

// warnIfOpened warns if src may replace protected data with open data. It does not read the
// replaced data to find out, since that is often damaged.
func warnIfOpened(cmd *cobra.Command, force bool, src snapshot.Source) {
	if state := src.State(); force && !state.Auth.Enabled() {
		warn(cmd, "%s", repair.AuthOff)
	}
}

// warnIfRoots warns if root has written into the data directory of another user, whose
// server cannot open the new files. walDir may be empty.
func warnIfRoots(cmd *cobra.Command, to place, walDir string) {
	info, err := os.Stat(to.directory())
	if err != nil || os.Geteuid() != 0 {
		return
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return
	}
	dirs := shellquote.Word(to.directory() + "/") // with the slash, chown follows a link
	if walDir != "" {
		dirs += " " + shellquote.Word(walDir+"/")
	}
	warn(cmd, "the new files belong to root, but the data directory does not; before you start keelson, run: chown -R %d:%d %s", owner.Uid, owner.Gid, dirs)
}

// verifyPath opens a file in etcd's format, and shows the progress of its verification.
func verifyPath(ctx context.Context, cmd *cobra.Command, path string) (*etcdfile.Reader, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // opening a pipe could wait forever
		return nil, fmt.Errorf("%s: %w: it is not a file", path, snapshot.ErrInvalid)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	src, err := verifyFile(ctx, cmd, path, file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return src, nil
}

// verifyFile is verifyPath for an open file. name is for people.
func verifyFile(ctx context.Context, cmd *cobra.Command, name string, file *os.File) (*etcdfile.Reader, error) {
	p := startBytes(cmd.ErrOrStderr(), "verifying "+name)
	defer p.end()
	return etcdfile.OpenFile(ctx, file, etcdfile.OpenOptions{Report: p.of})
}
