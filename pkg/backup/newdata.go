package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/durable"
)

// A server that has lost its disk starts with new data beside the backups of the real data.
// Until these are restored or moved away, its own backups are unconfirmed: they have names that
// nothing takes for a backup, so they neither hide the real ones nor make them expire.
//
// The lost disk remembers nothing, so the place has marker files:
//
//	.keelson-<id>.owner-<hash>       the server with this Origin.Server has had the data <id>
//	.keelson-<id>.follows-<backup>   the data <id> began empty when <backup> was the newest one

// Origin tells where the data comes from.
type Origin struct {
	// Server stays the same when the server loses its data, and differs between servers. It
	// is empty if no other server uses the place.
	Server string

	// Oldest returns the revision and time of the oldest stored version, once this server has
	// caught up. The revision is 0 if there is none. The time is zero if it is unknown, as
	// after a restore.
	Oldest func(ctx context.Context) (revision int64, at time.Time, err error)

	// Revision returns the current revision.
	Revision func() int64

	// Restore returns the shell command that restores the backup at a path or URL.
	Restore func(backup string) string

	// Newer, if not nil, returns the location of another backup that has the data with this ID at
	// this revision or a later one, or "" if there is none.
	Newer func(ctx context.Context, id string, revision int64) string
}

const (
	emptyRevision = 1 // of a store without writes

	// newFor is how long data counts as new if no earlier start has compared it with the backups.
	newFor = day

	// originPause limits a call of Origin.Oldest, and is the pause after it has failed.
	originPause = 5 * time.Second

	unconfirmedSuffix = ".unconfirmed"
)

// IsAuxiliary reports whether a file beside backups is a marker or an unconfirmed backup. Readers
// of a whole directory leave these out.
func IsAuxiliary(name string) bool { return strings.HasPrefix(name, "."+namePrefix) }

// origin is what is known about the data with one ID.
type origin struct {
	id       string
	oldest   time.Time // of the oldest version
	restored bool      // the oldest version has no time
	began    time.Time // zero unless the data is new

	follows  []backupName // as in its markers, which may not be stored yet
	checked  bool         // the place was listed
	restore  backupName   // the newest real backup; zero unless backups are unconfirmed
	later    backupName   // see lostAgain
	forked   backupName   // made after restore, but with a lower revision; usually zero
	unmarked bool         // it was logged that markers cannot be written
}

func (o *origin) unconfirmed() bool { return o.restore.id != "" }

func ownerMarker(id string) string   { return "." + namePrefix + id + ".owner-" }
func followsMarker(id string) string { return "." + namePrefix + id + ".follows-" }

// checkOrigin decides whether the backups are unconfirmed. A place that cannot be listed changes
// nothing, since the credentials may only allow writing.
func (b *Backups) checkOrigin(ctx context.Context) error {
	if b.opt.Origin == nil {
		return nil
	}
	if err := b.identify(ctx); err != nil {
		return err
	}
	// The listing comes first: if the data is empty after it, no listed backup can be of this data.
	names, listErr := b.opt.Place.List(ctx, namePrefix)
	empty := false
	if b.origin.id != b.id {
		var err error
		if empty, err = b.readOrigin(ctx); err != nil {
			return fmt.Errorf("read the data: %w", err)
		}
	}
	var markers []string
	if listErr == nil {
		markers, listErr = b.opt.Place.List(ctx, "."+namePrefix)
	}
	if listErr == nil {
		b.decide(ctx, withData(names), markers, empty)
	}
	return nil
}

func (b *Backups) readOrigin(ctx context.Context) (empty bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, originPause)
	defer cancel()
	revision, at, err := b.opt.Origin.Oldest(ctx)
	if err != nil {
		return false, err
	}
	b.origin = origin{id: b.id, oldest: at, restored: revision != 0 && at.IsZero(), restore: b.origin.restore}
	switch empty = b.opt.Origin.Revision() == emptyRevision; {
	case empty:
		b.origin.began = wallClock().Truncate(time.Second)
	case revision == emptyRevision+1 && wallClock().Sub(at) < newFor:
		b.origin.began = at
	}
	return empty, nil
}

// withData returns the backups among names that are not empty, by ID and sorted by revision.
func withData(names []string) map[string][]backupName {
	byID := make(map[string][]backupName)
	for _, name := range names {
		if n, ok := parseName(name); ok && n.revision > emptyRevision && byID[n.id] == nil {
			byID[n.id] = slices.DeleteFunc(parseNames(names, n.id), func(n backupName) bool { return n.revision <= emptyRevision })
		}
	}
	return byID
}

// decide stores the markers, and compares them with the backups.
func (b *Backups) decide(ctx context.Context, backups map[string][]backupName, markers []string, empty bool) {
	o := &b.origin
	for _, marker := range markers {
		name, ours := strings.CutPrefix(marker, followsMarker(b.id))
		if n, ok := parseName(name + ".db"); ours && ok && !slices.Contains(o.follows, n) {
			o.follows = append(o.follows, n)
		}
	}
	me := fmt.Sprintf("%.8x", sha256.Sum256([]byte(b.opt.Origin.Server)))
	for id, found := range backups {
		last := slices.MaxFunc(found, func(a, b backupName) int { return a.at.Compare(b.at) })
		earlier := empty || last.at.Before(o.began) || last.at.Equal(o.began) && id != b.id
		known := slices.ContainsFunc(o.follows, func(n backupName) bool { return n == last || n.id == id && id != b.id })
		owned := slices.ContainsFunc(markers, func(m string) bool { return strings.HasPrefix(m, ownerMarker(id)) })
		switch {
		case !earlier || known:
		case id == b.id || !owned || slices.Contains(markers, ownerMarker(id)+me):
			o.follows = append(o.follows, last)
		case !o.checked:
			b.log.WithField("newest", last.String()).Info("the data is new; existing backups are taken for another server's, because it had another --name, --data-dir or --datastore")
		}
	}
	o.checked = true
	if b.opt.Origin.Server != "" {
		b.mark(ctx, markers, ownerMarker(b.id)+me)
	}
	var newest backupName
	for _, n := range o.follows {
		b.mark(ctx, markers, followsMarker(b.id)+strings.TrimSuffix(n.String(), ".db"))
		if lost, ok := o.lost(n, backups[n.id]); ok && cmp.Or(lost.at.Compare(newest.at), cmp.Compare(lost.revision, newest.revision)) > 0 {
			if newest, o.forked = lost, (backupName{}); n.revision < lost.revision && slices.Contains(backups[n.id], n) {
				o.forked = n
			}
		}
	}
	o.later = b.lostAgain(markers, me, newest)
	b.setRestore(ctx, newest)
}

// lost returns the newest of found that has lost data. found has the ID of n, which was the newest
// backup when the data began.
func (o *origin) lost(n backupName, found []backupName) (newest backupName, ok bool) {
	// The ID of an older version's cluster follows from its flags, so its real data may be back under it.
	if o.restored || n.id == o.id && !o.oldest.IsZero() && o.oldest.Before(n.at) {
		return newest, false
	}
	for _, f := range found {
		switch {
		case !f.at.After(n.at):
			newest, ok = f, true
		case n.id != o.id:
			return newest, false // another server still has that data
		}
	}
	return newest, ok
}

func (b *Backups) setRestore(ctx context.Context, newest backupName) {
	was := b.origin.restore
	if newest == was {
		return
	}
	b.origin.restore = newest
	b.last, b.recalls = time.Time{}, false // it was of other names
	b.opt.Metrics.setUnconfirmed(b.origin.unconfirmed())
	if b.origin.unconfirmed() {
		b.warnOfNewData(ctx)
	} else {
		b.log.Info("no backups of lost data are left beside this data; backups get their regular names")
	}
}

func (b *Backups) warnOfNewData(ctx context.Context) {
	place := strings.TrimSuffix(b.opt.Place.String(), "/") + "/"
	path := place + b.opt.FileName(b.origin.restore.String())
	if newer := b.opt.Origin.Newer; newer != nil {
		path = cmp.Or(newer(ctx, b.origin.restore.id, b.origin.restore.revision), path)
	}
	b.log.WithFields(logrus.Fields{"backup": path, "restore": b.opt.Origin.Restore(path)}).Warn(
		"this server started with new, empty data, but backups of earlier data exist. If a volume is not mounted, mount it and restart. " +
			"If the data is lost, stop the clients and all servers, then run the restore command; it discards what was written since. " +
			"In a cluster, run each node's own command if it has --initial-cluster. If it does not, restore only the first node, and move the data directories of the others aside, so that they join it. " +
			"To keep the new data, move the earlier backups out of --snapshot-dir. Until then, new backups get hidden names that end in " + unconfirmedSuffix)
	if b.origin.forked.id != "" {
		path = place + b.opt.FileName(b.origin.forked.String())
		b.log.WithFields(logrus.Fields{"backup": path, "restore": b.opt.Origin.Restore(path)}).Warn(
			"this backup was made later but has a lower revision, as after --force-new-cluster or a change of the clock. Look at both backups, and restore the one with the data that you need")
	}
	if b.origin.later.id != "" {
		path = place + b.opt.FileName(b.stored(b.origin.later))
		b.log.WithFields(logrus.Fields{"backup": path, "restore": b.opt.Origin.Restore(path)}).Warn(
			"the data was lost more than once: this newer, unconfirmed backup has what clients wrote after the earlier loss, but nothing from before it. Look at both backups, and restore the one with the data that you need")
	}
}

// mark stores a marker unless it exists.
func (b *Backups) mark(ctx context.Context, markers []string, name string) {
	if slices.Contains(markers, name) {
		return
	}
	work, err := durable.NewWork(b.opt.Dir)
	if err == nil {
		path := filepath.Join(work.Dir, "marker")
		if err = os.WriteFile(path, []byte("keelson uses this file to notice lost data.\n"), 0o600); err == nil {
			err = b.opt.Place.Keep(ctx, path, name)
		}
		err = errors.Join(err, work.Remove())
	}
	if err != nil && ctx.Err() == nil && !b.origin.unmarked {
		b.origin.unmarked = true
		b.log.WithError(err).Warn("a marker file cannot be written to --snapshot-dir; trying again before each backup")
	}
}

// stored returns the name under which a backup is in the place now.
func (b *Backups) stored(n backupName) string {
	if b.origin.unconfirmed() {
		return "." + n.String() + unconfirmedSuffix
	}
	return n.String()
}
