package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/format/bump"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// chosen is the open backup that keelson restore uses.
type chosen struct {
	snapshot.Source
	address string
	origin  string    // the scheduled snapshot whose store the restored data continues
	at      time.Time // --at
	time    time.Time // zero if unknown
	highest int64     // the highest revision of any snapshot
	count   *tally
}

// choose opens the best backup at source, or else at the server's locations. If that one is unusable,
// the user must name another, since it would lose more.
func (r *recovery) choose(ctx context.Context, source string, q continuous.Query) (b *chosen, err error) {
	own, err := r.backups(ctx, r.cmd)
	c := own
	if source != "" {
		if err != nil {
			cli.Warnf(r.cmd, "the server's own backups cannot be read: %v", err)
		}
		c, err = findBackups(ctx, r.cmd, source)
	}
	switch {
	case err != nil:
	case !c.empty():
		b, err = r.openBest(ctx, c, q)
	case source == "":
		return nil, c.errEmpty()
	case q != continuous.Query{}:
		return nil, config.Usagef("--at, --revision and --timeline need a directory or prefix with backups, and %s is none", source)
	default:
		b, err = r.openOne(ctx, source)
	}
	if err != nil {
		return nil, tryAnother(err)
	}
	b.at, b.origin = q.At, b.address
	if last, sure := restore.BestSnapshot(own.eligible, nil, time.Time{}); sure && b.time.IsZero() {
		b.origin = own.files[last]
	}
	for _, s := range append(own.snapshots(), c.snapshots()...) {
		b.highest = max(b.highest, s.Revision)
	}
	// Whatever the source, the server must be able to continue its continuous backup.
	if r.Backup = c.log; c.log == nil {
		r.Backup = own.log
	}
	return b, nil
}

func tryAnother(err error) error {
	return advice.Hint(err, "\nkeelson snapshot list shows the backups, and keelson restore SOURCE restores the one that you name")
}

func (r *recovery) openBest(ctx context.Context, c catalog, q continuous.Query) (_ *chosen, err error) {
	var own []string
	var state *continuous.Source
	exact := q.Revision != 0 || q.Timeline != 0
	if q.Aside = r.to.TempDir(); c.log != nil {
		if own, err = c.log.DataNames(ctx); err == nil {
			wait := waiting.For(ctx, "the backup: it is large, or its storage is slow")
			state, err = c.log.Read(ctx, q)
			wait.End()
		}
		if err != nil && (exact || !errors.Is(err, continuous.ErrOutside)) {
			return nil, fmt.Errorf("nothing was changed: %w", err)
		}
	}
	for s, file := range c.files { // no other server writes into the data directory
		if filepath.Dir(absolute(file)) == filepath.Join(r.data.Directory(), layout.Snapshots) {
			own = append(own, s.ID)
		}
	}
	switch best, sure := restore.BestSnapshot(c.eligible, own, q.At); {
	case state != nil && (exact || !sure || best.Revision <= state.State().Revision || best.Time.Before(state.Time)):
		for _, warning := range state.Warnings {
			cli.Warnf(r.cmd, "%s", warning)
		}
		return &chosen{Source: state, address: c.logAt, time: state.Time}, nil
	case exact:
		return nil, config.Usagef("--revision and --timeline need a continuous backup")
	case !sure:
		return nil, errors.New("the snapshots belong to different stores or histories, so you have to choose one")
	case best.ID == "":
		return nil, errors.New("no backup has data from that time or earlier")
	default:
		if state != nil {
			_ = state.Close() // a temporary file
		}
		return r.openOne(ctx, c.files[best])
	}
}

// openOne opens a snapshot, or the directory that an earlier restore has kept.
func (r *recovery) openOne(ctx context.Context, address string) (*chosen, error) {
	name, _ := inventory.ParseFile(address)
	b := &chosen{address: address, time: name.Time}
	from, err := cli.ParseLocation(address)
	switch dir := from.Directory(); {
	case err != nil:
	case from.Kind == cli.KindFile, from.Kind == cli.KindS3:
		b.Source, err = openSnapshot(ctx, r.cmd, from, r.to, false)
	case dir == "" || absolute(dir) == r.to.Directory():
		err = config.Usagef("%s is not a backup", from)
	case layout.Lacks(dir, layout.Database):
		err = catalog{locations: []string{address}}.errEmpty()
	default:
		b.Source, err = from.Data.Source(ctx, r.to.TempDir(), replacedLogger(r.cmd))
	}
	return b, err
}

// raise names the restored data, and takes its revision above all that clients can have seen.
func (r *recovery) raise(ctx context.Context, b *chosen) (err error) {
	revision := b.State().Revision
	_, kept := restore.Kept(keptDir(r.to, r.DataFlags)) // an interrupted restore may have left nothing else
	seen := max(revision, b.highest, r.old.Revision, kept)
	var raised, byLog int64
	state, isLog := b.Source.(*continuous.Source)
	if !isLog { // the clock tells two restores apart if the disk was lost between them
		raised = max(revision, b.highest) + bump.ByClock()
	}
	switch {
	case isLog && r.SeveralNodes():
		_, err = r.Raise(ctx, state)
		if byLog = revision + r.Bump; errors.Is(err, restore.ErrUnrecorded) {
			byLog, err = seen+bump.ByClock(), nil
		}
	case r.Backup != nil:
		byLog, err = r.Backup.RaisedRevision(ctx, seen, !r.Replace)
	}
	if err == nil && r.Replace { // a rehearsal stays a stranger to the backup, so it can never take it over
		err = r.Identify(ctx, b.origin)
	}
	if r.newRevision != 0 && r.newRevision < seen {
		return fmt.Errorf("nothing was changed: this node has reached revision %d: restore it without --new-revision, and then all other nodes", seen)
	}
	if raised = max(raised, byLog); raised <= seen { // only then, or the revision would run ahead of the clock
		raised = seen + bump.Restore
	}
	r.Bump = cmp.Or(r.newRevision, raised) - revision
	return err
}
