package source

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// onlyNewest is the window of a command that needs no history.
var onlyNewest = continuous.Query{Since: continuous.Moment{Revision: math.MaxInt64}}

// between returns the window that has two states. A zero a is the oldest, and a zero b the newest.
func between(a, b continuous.Moment) continuous.Query {
	switch {
	case b == continuous.Moment{}:
	case a.Revision != 0 && !b.Time.IsZero(): // their order is unknown
		return continuous.Query{Since: continuous.Moment{Revision: a.Revision, Time: b.Time}}
	case b.Revision != 0 && !a.Time.IsZero():
		return between(b, a)
	case a.Revision > b.Revision || a.Time.After(b.Time):
		a, b = b, a
	}
	return continuous.Query{Since: a, Revision: b.Revision, At: b.Time}
}

// timeline is the part of a continuous backup that a command needs.
type timeline struct {
	continuous.Timeline
	backup *continuous.Backup
	query  continuous.Query

	undoneAfter int64 // a restore went back to this revision; 0 if none did
	undone      bool  // a restore discarded its end, or all of it
}

// timelinesAt returns the sources that cover the window q, or nil if text names no continuous
// backup. The first has the end of the window.
func timelinesAt(ctx context.Context, cmd *cobra.Command, text string, q continuous.Query) ([]part, error) {
	if strings.HasPrefix(text, objstore.S3Scheme) && isPattern(text) {
		return nil, nil
	}
	found, err := cli.FindBackups(ctx, cmd, text)
	if errors.Is(err, cli.ErrUnlisted) {
		return nil, nil // it may be a single object
	}
	if err != nil || found.Continuous == nil {
		return nil, err
	}
	wait := waitForBackup(ctx, text)
	timelines, err := found.Continuous.Timelines(ctx)
	if wait.End(); err != nil {
		return nil, err
	}
	one := part{Location: cli.Location{Kind: cli.KindFile, Address: text}, given: text, exact: q == onlyNewest}
	var all []part
	covered := false
	for _, t := range slices.Backward(timelines) {
		switch {
		case covered, !t.Restorable(), q.Timeline != 0 && t.Number != q.Timeline:
			continue
		case len(all) > 0: // an earlier timeline is read to its end, and may be left out
			one.discovered = true
			one.timeline = &timeline{Timeline: t, backup: found.Continuous, query: continuous.Query{Timeline: t.Number, Since: q.Since}}
		case t.Newest.Revision < q.Revision || !beginsBy(t, continuous.Moment{Revision: q.Revision, Time: q.At}):
			continue
		default:
			one.timeline = &timeline{Timeline: t, backup: found.Continuous, query: q}
		}
		one.taken, covered = t.Newest.Time, q.Since != continuous.Moment{} && beginsBy(t, q.Since)
		all = append(all, one)
	}
	if len(all) == 0 { // reading says why; other sources may have the state
		one.discovered, one.taken, one.timeline = true, time.Unix(0, 0), &timeline{backup: found.Continuous, query: q}
		all = append(all, one)
	}
	if len(found.Snapshots) == 0 || q.Timeline != 0 {
		return all, nil
	}
	snapshots, err := backupsAt(ctx, text)
	oldest := all[len(all)-1].timeline
	return append(all, slices.DeleteFunc(withoutEmpty(snapshots), func(s part) bool { // the timelines have these states
		return !s.taken.After(all[0].taken) && oldest.Restorable() && (covered || !s.taken.Before(oldest.Oldest.Time))
	})...), err
}

// withBranches adds the part of each timeline up to the revision that a restore went back to. It
// marks the timelines with undone changes, since those need not contradict the restored data.
func withBranches(timelines []part) (all []part) {
	var parent, revision int64
	for _, s := range timelines {
		all = append(all, s)
		t := s.timeline
		if t == nil {
			continue
		}
		if parent != 0 && t.Number > parent {
			t.undone = true
			continue
		}
		if t.Number == parent && t.Oldest.Revision <= revision && revision < t.Newest.Revision {
			kept := *t
			s.timeline, kept.query.Revision, t.undoneAfter, t.undone = &kept, revision, revision, true
			all = append(all, s)
		}
		parent, revision = t.Branch()
	}
	return all
}

// beginsBy reports whether the oldest state of t is not after the non-zero fields of m.
func beginsBy(t continuous.Timeline, m continuous.Moment) bool {
	first := t.Oldest
	return (m.Revision == 0 || first.Revision <= m.Revision) && (m.Time.IsZero() || !first.Time.After(m.Time))
}

// checkBetweenTimelines asks the backup for a state that lies between two of its timelines. The
// joined history would silently use a neighboring state. That also holds beside other sources,
// which are not known to have the right one.
func checkBetweenTimelines(ctx context.Context, cmd *cobra.Command, from []part, m continuous.Moment) error {
	for i := 1; i < len(from); i++ {
		later, earlier := from[i-1].timeline, from[i].timeline
		if later == nil || earlier == nil || later.backup != earlier.backup || beginsBy(later.Timeline, m) ||
			m.Revision <= earlier.Newest.Revision && !m.Time.After(earlier.Newest.Time) {
			continue
		}
		wait := waitForBackup(ctx, from[i].Address)
		src, err := earlier.backup.Read(ctx, continuous.Query{Revision: m.Revision, At: m.Time})
		wait.End()
		if err == nil && src.Timeline == later.Number { // a restore can reach it, but the joined history lacks it
			err = errors.Join(fmt.Errorf("that state is before the first full copy of timeline %d: keelson get can read it", later.Number), src.Close())
		}
		switch {
		case err == nil:
			for _, warning := range src.Warnings {
				cli.Warnf(cmd, "%s", warning)
			}
			return src.Close()
		case slices.ContainsFunc(from, func(s part) bool { return s.timeline == nil || s.timeline.backup != earlier.backup }):
			return fmt.Errorf("%w; if another source has that state, name only that one with --from", err)
		}
		return err
	}
	return nil
}

func waitForBackup(ctx context.Context, name string) *waiting.Wait {
	return waiting.For(ctx, name+": the backup is large, or its storage is slow")
}

// openTimeline downloads the needed part of a timeline.
func (o *Reader) openTimeline(ctx context.Context, from part) (past.Reader, error) {
	defer waitForBackup(ctx, from.Address).End()
	q := from.timeline.query
	if from.timeline.undone && q.Since.Revision == 0 { // --revision may select an undone state
		return nil, fmt.Errorf("%w: a restore undid its changes", past.ErrOtherHistory)
	}
	q.History = !o.flags.StoredOnly
	src, err := from.timeline.backup.Read(ctx, q)
	canSkip := len(from.timeline.FullCopies) > 1 && q.Since == (continuous.Moment{}) && o.cmd.Flags().Lookup("since") != nil
	if canSkip && errors.Is(err, agekey.ErrNoKey) {
		return nil, fmt.Errorf("%w. If you have only a newer key, use --since to skip the older history", err)
	}
	if err != nil {
		return nil, err
	}
	for _, warning := range src.Warnings {
		cli.Warnf(o.cmd, "%s", warning)
	}
	o.timelines, o.Continuous = append(o.timelines, from.timeline), true
	return showProgress(o.cmd.ErrOrStderr(), from.Location, src), nil
}

// copiedBy returns the revision of the last full copy that is not after a time, or 0. Nothing may
// have been written between the two.
func (o *Reader) copiedBy(until time.Time) (revision int64) {
	newest, compacted := o.Revisions()
	for _, t := range o.timelines {
		for _, m := range t.FullCopies {
			if !m.Time.After(until) && m.Revision >= compacted && m.Revision <= newest {
				revision = max(revision, m.Revision)
			}
		}
	}
	return revision
}
