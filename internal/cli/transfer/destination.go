package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/printable"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// stateOf returns the revisions of the data at a location, which are 0 if it cannot be read.
func stateOf(ctx context.Context, at cli.Location) (state snapshot.State) {
	if at.Kind != cli.KindData {
		return state
	}
	defer at.StartWait(ctx).End()
	if data, err := at.Data.Check(ctx, nil); err == nil {
		state.Revision, state.Compacted = data.Revision, data.Compacted
	}
	return state
}

// warnOfLosses says what --force is about to lose besides keys. revision is that of the new
// data. It is silent about what it cannot read, because replaced data is often damaged.
func warnOfLosses(ctx context.Context, cmd *cobra.Command, to cli.Location, old, revision int64) {
	if to.Kind != cli.KindData {
		return
	}
	defer to.StartWait(ctx).End()
	if old > revision {
		cli.Warnf(cmd, "the revision goes back from %d to %d, so clients that have seen later revisions would miss changes. Before clients connect, use keelson snapshot restore with --force --bump-revision=%d --mark-compacted. In a cluster, use the same number on every node: the largest that any of them prints",
			old, revision, max(time.Now().UnixMilli(), old+1))
	}
	if history := to.Data.History(); history != nil {
		if segments, err := history.List(ctx); err == nil && len(segments) > 0 {
			cli.Warnf(cmd, "--force deletes the retained history of %s, which no snapshot contains", to)
		}
	}
}

// warnOfQuota warns if a server with this --quota-backend-bytes may refuse to add to the data.
// Half-empty pages can double the size of the records in a database.
func warnOfQuota(cmd *cobra.Command, count *tally, quota int64) {
	size := count.bytes + cli.RowBytes*count.versions
	if quota = cmp.Or(quota, embed.DefaultQuotaBytes); quota > 0 && 2*size >= quota {
		cli.Warnf(cmd, "with its old versions, the data needs between %s and %s, and a server refuses all writes above its quota of %s. "+
			"Before the first start, set --quota-backend-bytes=%dGiB. You can lower it once a compaction has removed the old versions",
			printable.Bytes(size), printable.Bytes(2*size), printable.Bytes(quota), 3*size>>30+1)
	}
}

// replacedLogger is for reading data that is being replaced. The warnings of a source advise on
// restoring from it, so they do not apply.
func replacedLogger(cmd *cobra.Command) *logrus.Entry {
	log := cli.QuietLogger(cmd)
	log.Logger.SetLevel(logrus.ErrorLevel)
	return log
}

// checkUnprotected refuses to remove the users of a shared database on which servers run: they
// would serve every key without a login at once. Data that cannot be read has no such servers.
func checkUnprotected(ctx context.Context, cmd *cobra.Command, to cli.Location) error {
	if to.Kind != cli.KindData || to.Directory() != "" {
		return nil
	}
	defer to.StartWait(ctx).End()
	old, err := to.Data.Source(ctx, snapshot.Aside{}, replacedLogger(cmd))
	if err != nil {
		return nil
	}
	if state := old.State(); state.InUse && state.Auth.Enabled() {
		err = fmt.Errorf("nothing was changed: servers use %s, and --without-auth would make them serve every key without a login: stop them all, and try again; a server that has crashed counts for up to 15 s", to)
	}
	return errors.Join(err, old.Close())
}

// warnIfMember warns if the data in dir, which is about to become a single server's, belongs to
// a node with other members. dir is empty for a shared database.
func warnIfMember(cmd *cobra.Command, dir string) {
	if dir == "" || layout.Inspect(dir).Marker != layout.Shared {
		return
	}
	cli.Warnf(cmd, "%s belongs to a cluster node that has or had other members. This command makes it a separate store. To keep a cluster, run keelson snapshot restore on every node with --force, --name and --initial-cluster before you start any of them, or move the data directories of the other nodes aside and let them join this one (docs/restore.md#a-cluster)", dir)
}

// checkWritable returns an error if the Raft log cannot be created in walDir, which may be empty
// or not exist yet. The log is only written after the data has been replaced.
func checkWritable(walDir string) error {
	if walDir == "" {
		return nil
	}
	dir := filepath.Join(walDir, layout.WAL)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if dir == filepath.Join(walDir, layout.WAL) { // a new log is made beside it
		dir = walDir
	}
	probe, err := os.MkdirTemp(dir, ".probe-")
	if err != nil {
		return fmt.Errorf("nothing was changed: --wal-dir %s is not writable: %w", walDir, err)
	}
	return os.Remove(probe)
}

// giveToOwner gives what root has written to the owner of the data directory, whose server could
// not open it otherwise. walDir may be empty.
func giveToOwner(to cli.Location, walDir string) error {
	info, err := os.Stat(to.Directory())
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // a shared database, or the command has created nothing
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	err = chownEntries(to.Directory(), owner, layout.Restored...)
	if entries, readErr := os.ReadDir(walDir); readErr == nil {
		err = errors.Join(err, chownEntries(walDir, owner, layout.WAL))
		if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != layout.WAL && e.Name() != "lost+found" }) {
			err = errors.Join(err, os.Chown(walDir, int(owner.Uid), int(owner.Gid)))
		}
	}
	if err != nil {
		return fmt.Errorf("the new files belong to root: give them to the owner of %s before you start keelson: %w", to, err)
	}
	return nil
}

// chownEntries changes the owner of these entries of dir, recursively. The owner may have put
// links there, so it never leaves dir.
func chownEntries(dir string, owner *syscall.Stat_t, names ...string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, e fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(path, "/")
		switch {
		case err != nil, path == ".":
			return err
		case slices.Contains(names, top):
			return root.Lchown(path, int(owner.Uid), int(owner.Gid))
		case e.IsDir():
			return fs.SkipDir
		}
		return nil
	})
}

// isServerFile reports whether file is, or would be, among the files that keelson or etcd keeps
// beside a database: a Raft log, the history, or the originals of a repair.
func isServerFile(file string) bool {
	dir, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return false // the directory is missing
	}
	has := func(dir, name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	}
	for name := filepath.Base(file); ; dir, name = filepath.Dir(dir), filepath.Base(dir) {
		own := layout.Protected(name) || name == "member"
		switch {
		case own && (has(dir, layout.Lock) || isDatabaseFile(filepath.Join(dir, layout.Database))),
			name == layout.WAL && has(dir, filepath.Join(layout.WAL, layout.Pairing)), // --wal-dir
			name == "member" && has(dir, "member/wal"):
			return true
		case dir == filepath.Dir(dir): // only the name tells the files in etcd's --wal-dir
			return strings.HasSuffix(file, ".wal") && has(filepath.Dir(file), filepath.Base(file))
		}
	}
}
