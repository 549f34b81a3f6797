package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/config"
)

// chosen is the open backup that keelson restore uses.
type chosen struct {
	restore.Source
	at       time.Time // --at
	count    *tally
	stranger bool // nobody has named it, and the server has had other data, which has no backup
}

// choose opens the best backup at source, or else at the server's locations. If that one is unusable,
// the user must name another, since it would lose more.
func (r *recovery) choose(ctx context.Context, source string, q continuous.Query) (_ *chosen, err error) {
	own, err := r.backups(ctx, r.cmd)
	c := own
	if source != "" || r.reset {
		if err != nil && (!r.reset || !errors.Is(err, errNoLog)) {
			cli.Warnf(r.cmd, "the server's own backups cannot be read: %v", err)
		}
		c, err = findBackups(ctx, r.cmd, source)
		c.learn(own.records...)
	}
	b, choice := &chosen{at: q.At}, c.Choose(r.Writer)
	switch {
	case err != nil:
	case r.reset && !r.old.exists && !own.empty() && r.isAnonymous():
		return nil, errors.New("nothing was changed: this container looks like any other, so a reset could discard another site's backups: first set --machine-name")
	case r.reset:
		b.Source = restore.Blank()
	case source == "" && choice.Reset:
		err = errors.New("the store was reset, and has had no backup since")
	case !c.empty():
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
	if len(rollbacks) > 0 && !c.empty() && q == (continuous.Query{}) {
		return nil, errors.Join(r.errRolledBack(b.Source, rollbacks), b.Close())
	}
	c.warnOfLaterStates(r.cmd, b.Source)
	r.connect(own, c, b.Source)
	return b, nil
}

// isAnonymous reports whether the server may use only its own backups, and cannot recognize them.
func (r *recovery) isAnonymous() bool {
	return r.Writer.IsAnonymous() && r.DataFlags.Config.Server.Backup.RestoreOrigin == service.OriginOwn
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

// connect tells the job of the server's own backups. Whatever the source, the server must be able to
// continue its continuous backup, but it must not take over that of another store.
func (r *recovery) connect(own, source catalog, from restore.Source) {
	all := inventory.Parse(slices.Values(slices.Concat(own.names, source.names)))
	r.Known = lineage.NewCatalog(lineage.Merge(source.records, lineage.Records{from.Origin}), all, own.Timelines)
	r.Locations = own.stores
	if n := len(own.Timelines); n > 0 {
		shipper := r.Known.Of(own.Timelines[n-1].Series)
		relation := r.Known.Relation(r.Writer, shipper.Series)
		unrelated := from.Origin.Exists() && from.Origin.Lineage != shipper.Lineage
		if r.reset && relation != lineage.Own || unrelated && relation == lineage.OtherMachine {
			cli.Warnf(r.cmd, "%s belongs to other data (origin: %s): before you start keelson, set --continuous-backup to an empty location", own.logAt, shipper.Origin())
			own.log = nil
		}
	}
	r.Backup = own.log
	if _, isLog := from.Source.(*continuous.Source); isLog {
		r.Backup = source.log
	}
}

func tryAnother(err error) error {
	return advice.Hint(err, "\nkeelson snapshot list shows the backups, and keelson restore SOURCE restores the one that you name")
}

// openBest opens the newer of the chosen store's snapshot and continuous backup.
func (r *recovery) openBest(ctx context.Context, c catalog, choice lineage.Choice, q continuous.Query) (none restore.Source, err error) {
	exact := q.Revision != 0 || q.Timeline != 0
	if len(choice.Rivals) > 0 && !exact {
		return none, fmt.Errorf("the backups belong to different stores, such as %s, so you have to choose one", choice.Candidates())
	}
	state, err := r.readLog(ctx, c, choice.Record, q)
	if err != nil && (exact || !errors.Is(err, continuous.ErrOutside)) {
		return none, fmt.Errorf("nothing was changed: %w", err)
	}
	switch best, rival := c.Snapshot(choice.Record, q.At); {
	case state != nil && (exact || rival.ID != "" || best.Revision <= state.State().Revision || best.Time.Before(state.Time)):
		for _, warning := range state.Warnings {
			cli.Warnf(r.cmd, "%s", warning)
		}
		return restore.FromLog(state, c.logAt, c.Catalog), nil
	case exact:
		return none, config.Usagef("--revision and --timeline need a continuous backup")
	case rival.ID != "":
		return none, errors.New("the snapshots belong to different histories, so you have to choose one")
	case best.ID == "":
		return none, errors.New("no backup has data from that time or earlier")
	default:
		if state != nil {
			_ = state.Close() // a temporary file
		}
		return r.openOne(ctx, c, c.files[best])
	}
}

// readLog returns the selected state of the continuous backup, or nil if that has nothing of the store.
func (r *recovery) readLog(ctx context.Context, c catalog, store lineage.Record, q continuous.Query) (*continuous.Source, error) {
	if c.log == nil {
		return nil, nil
	}
	own, last := c.TimelineOf(store)
	if !last && store.Exists() && len(c.Timelines) > 0 && q.Timeline == 0 && q.Revision == 0 {
		other := c.Timelines[len(c.Timelines)-1]
		if q.At.IsZero() || c.Relation(r.Writer, other.Series) != lineage.Own {
			cli.Warnf(r.cmd, "ignoring timeline %d of %s, which has other data than this server had last (origin: %s): to restore it, add --timeline=%[1]d",
				other.Number, c.logAt, c.Of(other.Series).Origin())
			if own.Number == 0 {
				return nil, nil
			}
			q.Timeline = own.Number
		}
	}
	defer waiting.For(ctx, "the backup: it is large, or its storage is slow").End()
	q.Aside = r.to.TempDir()
	return c.log.Read(ctx, q)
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
		b.Source, err = from.Data.Source(ctx, r.to.TempDir(), replacedLogger(r.cmd))
	}
	return b, err
}
