package restore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// ErrUnfinished means that the data is restored, but the other nodes cannot know that.
const ErrUnfinished advice.Code = "restore-unfinished"

// Run names the data, raises its revision, records where it comes from, and writes it. transfer copies
// the records, as snapshot.Copy does. In a dry run it must use the sink's DryRun.
func (j *Job) Run(ctx context.Context, from Source, transfer func(snapshot.Source, *datalog.Sink) error) error {
	if err := j.identify(ctx, from); err != nil {
		return err
	}
	reserved, err := j.raise(ctx, from)
	if err != nil {
		return err
	}
	j.Result.Record.Revision = j.Result.Revision
	lost := j.lostPurges(ctx, from, !j.DryRun)
	data, purges, err := j.carryPurges(ctx, from, lost)
	if err != nil {
		return err
	}
	src, sink, err := j.sink(from, data, purges)
	if err != nil {
		return err
	}
	if j.DryRun {
		return transfer(src, sink)
	}
	history := j.carryHistory(ctx, from, data)
	if history != nil {
		defer history.Close()
		if !j.SeveralNodes() { // their logs must be identical
			src = dated{src, history}
		}
	}
	withdraw := j.record(ctx) // first, or a crash could leave restored data without its notices
	if err := transfer(src, sink); err != nil {
		withdraw()
		return err
	}
	if reserved != nil {
		if err := reserved.Finish(ctx); err != nil {
			return advice.Tag(err, ErrUnfinished)
		}
	}
	err = j.markDirectory(ctx, from.State().Revision)
	if err == nil {
		err = j.leavePurges(ctx, lost)
	}
	if history != nil {
		j.Result.HistoryLost = history.Install(ctx, j.To.History())
	}
	return err
}

// identify names the data, which lets it take over the continuous backup, and prepares its record.
func (j *Job) identify(ctx context.Context, from Source) (err error) {
	own, parent := j.Known.Own(j.Writer), from.Origin
	if !parent.Exists() && !j.Exact { // a snapshot that was saved by hand continues the store
		parent = j.Known.Of(own.Series)
	}
	now := time.Now()
	r := lineage.Record{
		Seq: j.Known.NextSeq(now), Lineage: parent.Lineage, Writer: j.Writer, Every: own.Every, Notices: j.Notices,
		Began: lineage.Restored, Since: now, Parent: parent.Series, Replaces: own.Series,
	}
	if now.Before(from.Time) { // the clock is not set yet
		r.Since = from.Time
	}
	switch {
	case j.Rehearsal:
	case from.IsBlank():
		r.Data = lineage.ResetName()
		r.Began, r.Parent, r.Lineage = lineage.Reset, "", ""
	case j.Backup != nil:
		r.Data, err = j.Backup.RestoredName(ctx)
	default:
		r.Data = lineage.RestoredName(parent.Data)
	}
	r.Series, r.Lineage = r.Data, cmp.Or(r.Lineage, r.Data)
	j.Config.ImportName, j.Result.Record = r.Data, r
	if r.Data == "" && !j.Rehearsal { // only the name can record this restore
		j.Config.ImportName = lineage.OrphanName()
	}
	return err
}

// sink returns what is to be copied, and where to. src and purges are from carryPurges.
func (j *Job) sink(from Source, src snapshot.Source, purges []eventlog.Record) (snapshot.Source, *datalog.Sink, error) {
	target, err := j.Target()
	if err != nil {
		return nil, nil, err
	}
	if state, ok := from.Source.(*continuous.Source); !ok {
		j.Result.Seed = continuous.SnapshotSeed(j.Config.ImportName, src.State().Revision)
	} else if !j.WithoutAuth && len(purges) == 0 { // the data equals the backup
		target = state.Seeding(target, j.Config.ImportName, &j.Result.Seed)
	}
	if j.WithoutAuth {
		src = withoutAuth{src}
	}
	if len(purges) > 0 {
		src = extended{src, purges}
	}
	if j.Result.Provisional {
		src = withPendingRaise(src)
	}
	return src, datalog.NewSink(target, datalog.Options{BumpRevision: j.Result.Revision - src.State().Revision}), nil
}

// recordTimeout keeps a location that the restore does not need from holding it up.
const recordTimeout = 10 * time.Second

// record stores the record in the locations, and returns a function that removes it again.
func (j *Job) record(ctx context.Context) (withdraw func()) {
	r := j.Result.Record
	if !r.Exists() {
		return func() {}
	}
	each := func(request func(context.Context, objstore.Store) error) (failed error) {
		for _, in := range j.Locations {
			ctx, cancel := objstore.WithTimeout(context.WithoutCancel(ctx), recordTimeout, context.DeadlineExceeded)
			_, err := objstore.Await(ctx, func() (any, error) { return nil, request(ctx, in) })
			cancel()
			if !errors.Is(err, fs.ErrNotExist) { // such a directory has no backups either
				failed = errors.Join(failed, err)
			}
		}
		return failed
	}
	j.Result.Unrecorded = each(r.Put)
	return func() { // otherwise the next record outdates it
		_ = each(func(ctx context.Context, in objstore.Store) error { return in.Delete(ctx, r.Name()) })
	}
}

// markDirectory leaves what the next server must know beside the data, which had this revision in the backup.
func (j *Job) markDirectory(ctx context.Context, revision int64) error {
	dir := j.To.Directory()
	if dir != "" && (j.Founder || !layout.Lacks(dir, layout.Seat)) {
		if err := memberfile.Appoint(dir); err != nil {
			return err
		}
		if err := memberfile.SaveRecovery(dir, clusterspec.Recovery{Time: time.Now(), From: revision, To: j.Result.Revision}); err != nil {
			return err
		}
	}
	switch {
	case j.Rehearsal:
		return durable.Write(filepath.Join(dir, layout.Rehearsal), nil)
	case dir == "" || !j.Result.Record.Exists():
		return nil
	case !j.IsNode() && j.Result.Seed.Data != "":
		_ = j.Result.Seed.Save(dir) // otherwise the new timeline can be restored once it has a full copy
	}
	return j.Result.Record.Save(context.WithoutCancel(ctx), dir)
}
