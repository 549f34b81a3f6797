// Package repair recovers what is intact in the data directory of a single server:
//
//	keelson.db + WAL ─▶ replay.go ─▶ a copy ─┐
//	journal ─────────────────────────────────┴▶ rebuild.go ─▶ check ─▶ install.go
//
// It only reads the original files, and keeps them in a subdirectory. Everything happens
// inside the data directory, which may be a mount point.
package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Options are the options of Run.
type Options struct {
	Dir    string // absolute
	DryRun bool

	// Bump, unless 0, raises the revision by this number even if nothing seems to be lost.
	Bump int64

	// Progress, unless nil, receives the name of each step.
	Progress func(step string)

	onStep func() // called before each step of install, for tests
}

// Dir returns the path of data if it is a data directory, the only kind that Run can repair.
func Dir(data driver.Offline) (path string, ok bool) {
	dir, ok := data.(datadir.Place)
	return string(dir), ok
}

// repair is one run.
type repair struct {
	Options
	from  string // the original database: in Dir, or where an interrupted run has put it
	work  string // directory for the copies
	owner owner

	report Report
}

// Run repairs a data directory. After an error the data is unchanged, unless the error says
// that the repair must be run again.
func Run(ctx context.Context, opt Options) (*Report, error) {
	r := &repair{Options: opt, from: filepath.Join(opt.Dir, layout.Database), work: filepath.Join(opt.Dir, workName)}
	if r.Progress == nil {
		r.Progress = func(string) {}
	}
	r.report.DryRun = opt.DryRun
	err := r.run(ctx)
	switch {
	case err == nil:
		return &r.report, nil
	case errors.Is(err, sqlite.ErrLocked):
		return nil, fmt.Errorf("%s: %w: stop that process first", r.Dir, sqlite.ErrLocked)
	case errors.Is(err, errInstall):
		return nil, fmt.Errorf("%w; no data is lost; fix the cause and run again: %s", err, r.command())
	case space.IsFull(err), errors.Is(err, durable.ErrRoom), errors.Is(err, eventlog.ErrFull):
		return nil, fmt.Errorf("nothing was changed: %w; free space outside the data directory, or copy the whole directory to a larger disk with cp -a and repair it there", err)
	case errors.Is(err, eventlog.ErrCorrupt):
		return nil, fmt.Errorf("this damage cannot be repaired, and nothing was changed: %w\n%s", err, r.restoreAdvice())
	case ctx.Err() != nil:
		return nil, errors.New("interrupted: nothing was changed")
	}
	return nil, durable.Explain(err, r.Dir)
}

func (r *repair) command() string {
	return hints.RepairCommand(filepath.Join(r.Dir, layout.Database))
}

func (r *repair) restoreAdvice() string {
	return "Restore a backup (docs/restore.md). This keeps a copy of the damaged files. For an installed service, you can leave out BACKUP:\n" +
		"    keelson restore BACKUP --data-dir=" + shellquote.Word(r.Dir)
}

func (r *repair) run(ctx context.Context) (err error) {
	if _, node, err := raftlog.Identify(r.Dir); node || errors.Is(err, eventlog.ErrCorrupt) {
		return r.refuseNode()
	} else if err != nil {
		return err
	}
	if needed, err := r.diagnose(ctx); err != nil || !needed {
		return err
	}
	unlock, err := r.lock()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work), unlock()) }()
	if err := r.prepare(); err != nil {
		return err
	}
	r.Progress("copying the database")
	copied, err := r.replay(ctx)
	if err != nil {
		return err
	}
	r.Progress("rebuilding the database")
	built := filepath.Join(r.work, "new")
	if err := r.rebuild(ctx, copied, built); err != nil {
		return err
	}
	r.Progress("checking the result")
	result, err := datadir.Place(built).Check(ctx, nil)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(result.Findings, needsRepair); i >= 0 {
		return fmt.Errorf("%w: %s", eventlog.ErrCorrupt, describe(result.Findings[i]))
	}
	r.report.Result = result
	if r.DryRun {
		return nil
	}
	history := r.carryHistory(ctx, built)
	if history != nil {
		defer history.Close()
	}
	if err := r.install(filepath.Join(built, layout.Database)); err != nil || history == nil {
		return err
	}
	if err := r.replaceHistory(ctx, history); err != nil {
		r.Progress("warning: the retained history is incomplete: " + err.Error())
	}
	return nil
}

// diagnose checks the directory in place, so that sound data needs no space.
func (r *repair) diagnose(ctx context.Context) (needed bool, err error) {
	if r.report.Earlier, err = earlierRepairs(r.Dir); err != nil {
		return false, err
	}
	if name, err := interrupted(r.from); err != nil || name != "" {
		r.report.Found = []string{"an earlier repair was interrupted"}
		return true, err
	}
	r.Progress("checking the data")
	found, err := datadir.Place(r.Dir).Check(ctx, nil)
	if errors.Is(err, sqlite.ErrForeign) {
		err = fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	}
	if err != nil {
		return false, err
	}
	r.report.Result, r.report.Kept = found, found.Revision
	for _, f := range found.Findings {
		if needsRepair(f) {
			r.report.Found = append(r.report.Found, describe(f))
		}
	}
	if len(r.report.Found) == 0 {
		err = r.checkPages()
	}
	return len(r.report.Found) > 0 || r.Bump > 0, err
}

// checkPages notes pages that another program has changed in a sound database. A single server
// can use them, but a cluster cannot.
func (r *repair) checkPages() error {
	db, err := os.Open(r.from)
	if err != nil {
		return err
	}
	defer db.Close()
	size, reserved, err := sqlitefile.PageFormat(db)
	if err != nil || size == pageSize && reserved == 0 {
		return err
	}
	if info, err := os.Stat(r.from + "-wal"); size != pageSize && err == nil && info.Size() > 0 {
		return fmt.Errorf("repair cannot read a write-ahead log with pages of %d bytes: start keelson as a single server, stop it normally, and run again: %s", size, r.command())
	}
	r.report.Found = []string{fmt.Sprintf("another program has changed the pages to %d bytes, %d of them reserved", size, reserved)}
	return nil
}

// needsRepair reports whether a finding is damage to the stored bytes. The others are fixed
// through a running server.
func needsRepair(f check.Finding) bool {
	return f.Kind != check.KindLease && f.Kind != check.KindAlarm && f.Kind != check.KindAuth
}

func describe(f check.Finding) string { return fmt.Sprintf("%s: %s: %s", f.Kind, f.Where, f.Problem) }

func (r *repair) refuseNode() error {
	alone := filepath.Join(r.Dir, "alone")
	return fmt.Errorf(`%s belongs to a cluster node, whose database must match its Raft log; nothing was changed.
While a majority of the cluster is healthy, replace this node (docs/cluster-recovery.md#a-damaged-node).
If the majority is lost, continue from an undamaged node (docs/cluster-recovery.md#when-the-majority-is-lost-for-good). Before you let clients in, compare its revision with this node's.
For that, or if no node is undamaged, stop this node and repair a copy of its database. This node has the revision after "kept:". If the repair fails and no node is undamaged, restore a backup (docs/restore.md):
    mkdir -m 700 %[2]s && cp -a %[1]s/%[3]s* %[2]s && %[4]s
If this node is ahead, or no node is undamaged, start keelson with --data-dir=%[2]s, as the owner of that directory, and without --join, --cluster-size and the --initial-cluster flags. Point any --wal-dir at an empty directory. It begins a new cluster, without the history and without the last writes if only the Raft log has them.
Make these settings permanent, and never start this or another old node with its data again: it would serve the old data`,
		shellquote.Word(r.Dir), shellquote.Word(alone), layout.Database, hints.BumpCommand(filepath.Join(alone, layout.Database)))
}

// raise decides on the new revision: above all that clients can have seen, if anything is or
// may be lost.
func (r *repair) raise() (err error) {
	p := &r.report
	if !p.loses() && r.Bump == 0 {
		return nil
	}
	seen, by := max(p.Kept, p.LostThrough), cmp.Or(r.Bump, bump.Restore)
	if p.loses() {
		by = max(by, bump.Restore)
	}
	p.Raised, err = bump.Add(seen, by)
	return err
}
