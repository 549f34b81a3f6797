package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// chosen is the open backup that keelson restore uses.
type chosen struct {
	restore.Source
	at       time.Time // --at
	count    *copying.Tally
	stranger bool // nobody has named it, and the server has had other data, which has no backup
}

// choose opens the best backup at source, or else at the server's locations.
func (r *recovery) choose(ctx context.Context, source string, q continuous.Query) (_ *chosen, err error) {
	own, err := r.backups(ctx, r.cmd)
	c := own
	if source != "" || r.reset {
		if err != nil && (!r.reset || !errors.Is(err, errNoLog)) {
			cli.Warnf(r.cmd, "the server's own backups cannot be read: %v", err)
		}
		c, err = findBackups(ctx, r.cmd, source)
		c.LearnFrom(own.Backups)
	}
	b, choice := &chosen{at: q.At}, c.Choose(r.Writer)
	switch {
	case err != nil:
	case r.reset && !r.old.Exists && !own.IsEmpty() && r.isAnonymous():
		return nil, errors.New("nothing was changed: this container looks like any other, so a reset could discard another site's backups: first set --machine-name")
	case r.reset:
		b.Source = restore.Blank()
	case source == "" && choice.Reset:
		err = errors.New("the store was reset, and has had no backup since")
	case !c.IsEmpty():
		b.Source, err = r.openBest(ctx, c, choice, q)
		b.stranger = source == "" && choice.Stranger && choice.Relation == lineage.OtherMachine
	case source == "":
		return nil, c.errEmpty()
	case q != continuous.Query{}:
		return nil, config.Usagef("--at, --revision and --timeline need a directory or prefix with backups, and %s is none", source)
	default:
		b.Source, err = r.openOne(ctx, c, source)
	}
	if err != nil {
		return nil, tryAnother(err)
	}
	rollbacks := slices.DeleteFunc(b.Notices(c.Catalog), func(n notice.Notice) bool { return n.Kind != notice.Rollback })
	if len(rollbacks) > 0 && !c.IsEmpty() && q == (continuous.Query{}) {
		return nil, errors.Join(r.errRolledBack(b.Source, rollbacks), b.Close())
	}
	c.warnOfLaterStates(r.cmd, b.Source)
	if shipper, foreign := r.Connect(own.Backups, c.Backups, b.Source); foreign {
		cli.Warnf(r.cmd, "%s belongs to other data (origin: %s): before you start keelson, set --continuous-backup to an empty location",
			own.LogAt, shipper.Origin())
	}
	return b, nil
}

// isAnonymous reports whether the server may use only its own backups, and cannot recognize them.
func (r *recovery) isAnonymous() bool {
	return r.Writer.IsAnonymous() && r.DataFlags.Config.Server.Backup.RestoreOrigin != service.OriginAny
}

func (r *recovery) errRolledBack(newest restore.Source, later []notice.Notice) error {
	current := notice.Notice{Backup: newest.Address}
	if state, isLog := newest.Source.(*continuous.Source); isLog {
		current.Timeline = state.Timeline
	}
	text := "nothing was changed: the data was rolled back, and has had other writes since, so you have to choose"
	for _, n := range later {
		text += fmt.Sprintf("\nThe state before the rollback, from %s:\n  keelson restore %s%s",
			moment(n.State), health.RestoreArguments(n), r.typed)
	}
	return fmt.Errorf("%s\nThe state since the rollback, from %s:\n  keelson restore %s%s",
		text, moment(newest.Time), health.RestoreArguments(current), r.typed)
}

func tryAnother(err error) error {
	return advice.Hint(err, "\nkeelson snapshot list shows the backups, and keelson restore SOURCE restores the one that you name. "+
		"For a timeline of a continuous backup, add --timeline=NUMBER")
}

// openBest opens the newest backup of the chosen store. If that is unusable, the user must name another, since it would lose more.
func (r *recovery) openBest(ctx context.Context, c catalog, choice lineage.Choice, q continuous.Query) (none restore.Source, err error) {
	q.Aside = r.to.TempDir()
	request := restore.Request{Query: q, Store: choice.Record, Writer: r.Writer}
	if len(choice.Rivals) > 0 && !request.IsExact() {
		return none, fmt.Errorf("the backups belong to different stores, such as %s, so you have to choose one", choice.Candidates())
	}
	wait := waiting.For(ctx, "the backup: it is large, or its storage is slow")
	picked, err := c.Pick(ctx, request)
	wait.End()
	if other := picked.Ignored; other.Number != 0 {
		cli.Warnf(r.cmd, "ignoring timeline %d of %s, which has other data than this server had last (origin: %s): "+
			"to restore it, add --timeline=%[1]d", other.Number, c.LogAt, c.Of(other.Series).Origin())
	}
	switch {
	case errors.Is(err, restore.ErrNeedsLog):
		return none, config.Usagef("%s", err)
	case errors.Is(err, restore.ErrTooEarly):
		return none, err
	case errors.As(err, new(*restore.RivalError)):
		return none, errors.New("the snapshots belong to different histories, so you have to choose one")
	case err != nil:
		return none, fmt.Errorf("nothing was changed: %w", err)
	case picked.State == nil:
		return r.openOne(ctx, c, picked.File)
	}
	for _, warning := range picked.State.Warnings {
		cli.Warnf(r.cmd, "%s", warning)
	}
	return restore.FromLog(picked.State, c.LogAt, c.Catalog), nil
}

// openOne opens a snapshot, or the directory that an earlier restore has kept.
func (r *recovery) openOne(ctx context.Context, c catalog, address string) (restore.Source, error) {
	b := restore.FromFile(nil, address, c.Catalog)
	from, err := cli.ParseLocation(address)
	switch dir := from.Directory(); {
	case err != nil:
	case from.Kind == cli.KindFile, from.Kind == cli.KindS3:
		b.Source, err = openSnapshot(ctx, r.cmd, from, r.to, false)
	case dir == "" || cli.Absolute(dir) == r.to.Directory():
		err = config.Usagef("%s is not a backup", from)
	case layout.Lacks(dir, layout.Database):
		err = catalog{locations: []string{address}}.errEmpty()
	default:
		b.Origin = lineage.Load(dir)
		b.Source, err = from.Data.Source(ctx, driver.SourceOptions{Aside: r.to.TempDir(), Logger: copying.ReplacedLogger(r.cmd)})
	}
	return b, err
}
