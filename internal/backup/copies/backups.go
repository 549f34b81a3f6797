package copies

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Backups finds the backups that have the values of some purges.
type Backups struct {
	Snapshots, Log objstore.Store // nil if the server makes no such backup
	Purges         purge.List
	LookUp         LookUp

	// Series tells this data's snapshots from those of its predecessors, and from those of another server's store.
	Series func(id string) (current, foreign bool)
	// Replaced returns a revision from which on no value of a purge was current.
	Replaced func(context.Context, purge.Purge) int64
	// Renew is called unless the newest snapshot of this data is free of the values. Deleting the others must leave it a backup.
	Renew func()
}

const expires = "The values expire with the backups. To remove them now, "

// Find returns an entry for each location that has such backups.
func (b *Backups) Find(ctx context.Context) Left {
	left := make(Left)
	note := func(place string, r Remains, err error) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			left[place] = Remains{Reason: "it cannot be read: " + err.Error(), Advice: "Fix the cause, and purge again."}
		} else if len(r.Of) > 0 {
			left[place] = r
		}
	}
	if b.Snapshots != nil && len(b.Purges) > 0 {
		r, err := b.inSnapshots(ctx)
		note("the location of snapshots "+b.Snapshots.String(), r, err)
	}
	if b.Log != nil && len(b.Purges) > 0 {
		r, err := b.inLog(ctx)
		note("the continuous backup in "+b.Log.String(), r, err)
	}
	return left
}

func (b *Backups) inSnapshots(ctx context.Context) (r Remains, _ error) {
	names, err := ledger.Briefly(ctx, func(ctx context.Context) ([]string, error) { return b.Snapshots.List(ctx, "") })
	slices.Sort(names)
	var files []string
	var newest inventory.Snapshot // of this data
	isNewestClean := false
	for _, name := range names {
		of := b.inSnapshot(ctx, name)
		if len(of) > 0 {
			files = append(files, name)
			r.Of = append(r.Of, of.Without(r.Of)...)
		}
		s, isSnapshot := inventory.ParseName(strings.TrimSuffix(name, agekey.Suffix))
		if current, _ := b.Series(s.ID); isSnapshot && current && s.Time.After(newest.Time) {
			newest, isNewestClean = s, len(of) == 0
		}
	}
	r.Reason = "it has " + strings.Join(files, ", ")
	r.Advice = expires + "delete those files, and purge again."
	if len(files) > 0 && !isNewestClean {
		b.Renew()
		r.Advice = expires + "wait until keelson snapshot list shows the snapshot that the server makes now. " +
			"Then delete those files, and purge again."
	}
	return r, err
}

// inSnapshot searches a plain local snapshot. Any other has the values of all later purges.
func (b *Backups) inSnapshot(ctx context.Context, name string) purge.List {
	plain, encrypted := strings.CutSuffix(name, agekey.Suffix)
	s, isSnapshot := inventory.ParseName(strings.TrimSuffix(strings.TrimPrefix(plain, "."), inventory.UnconfirmedSuffix))
	if !isSnapshot || s.Revision <= inventory.EmptyRevision {
		return nil
	}
	current, foreign := b.Series(s.ID)
	later := slices.DeleteFunc(slices.Clone(b.Purges), func(p purge.Purge) bool {
		if current {
			return s.Revision >= b.compactedAt(ctx, p)
		}
		return foreign || s.Time.After(p.Time)
	})
	if len(later) == 0 || encrypted || objstore.IsS3(b.Snapshots.String()) {
		return later
	}
	var found purge.List
	later = later.ForBackup(s.Time)
	err := scanSnapshot(ctx, filepath.Join(b.Snapshots.String(), name), func(r *eventlog.Record) error {
		for i := range later {
			has, err := hasPurgedValue(ctx, r, later[i:i+1], b.LookUp)
			if err != nil {
				return err
			}
			if has {
				found = append(found, later[i:i+1].Without(found)...)
			}
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) { // it has just expired
		return nil
	} else if err != nil {
		return later
	}
	return found
}

// compactedAt returns a revision at which the store had none of the values of p. If p only repeats the first purge
// of its keys, that one has removed them.
func (b *Backups) compactedAt(ctx context.Context, p purge.Purge) int64 {
	if 0 < p.Created && p.Created < p.Recorded && b.Replaced(ctx, p) < p.Created {
		return p.Created
	}
	return p.Recorded
}

// inLog reads no values, since the backup may be encrypted, and as large as a week of writes.
func (b *Backups) inLog(ctx context.Context) (Remains, error) {
	reach, err := ledger.Briefly(ctx, func(ctx context.Context) (continuous.Reach, error) { return continuous.ReachOf(ctx, b.Log) })
	of := slices.DeleteFunc(slices.Clone(b.Purges), func(p purge.Purge) bool {
		inEarlier := !reach.Earlier.IsZero() && !reach.Earlier.After(p.Time)
		return !inEarlier && reach.Revision >= b.Replaced(ctx, p)
	})
	return Remains{
		Reason: "it reaches back to a time when they were current", Of: of,
		Advice: expires + "set continuous-backup to an empty location, restart keelson, delete the old backup, and purge again.",
	}, err
}
