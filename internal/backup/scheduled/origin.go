package scheduled

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Origin tells where the data comes from. While the place has backups of data that the server has
// lost, new backups are unconfirmed: they get hidden names, and do not make the others expire.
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

	// Describe, if not nil, says who has made the backups with this ID.
	Describe func(ctx context.Context, id string) string
}

const (
	// newFor is how long data counts as new if no earlier start has compared it with the backups.
	newFor = day

	// originPause limits a call of Origin.Oldest, and is the pause after it has failed.
	originPause = 5 * time.Second
)

// IsAuxiliary reports whether a file beside backups is a marker or an unconfirmed backup. Readers
// of a whole directory leave these out.
func IsAuxiliary(name string) bool { return strings.HasPrefix(name, inventory.HiddenPrefix) }

// origin is what is known about the data with one ID.
type origin struct {
	data     inventory.Data
	verdict  inventory.Verdict
	checked  bool // the place was listed
	unmarked bool // it was logged that markers cannot be written
}

func (o *origin) unconfirmed() bool { return o.verdict.Lost.ID != "" }

// checkOrigin decides whether the backups are unconfirmed. A denied listing changes nothing, since the
// credentials may only allow writing. After another failure, new data must not pass for the first in the place.
func (b *Backups) checkOrigin(ctx context.Context) error {
	if b.opt.Origin == nil {
		return nil
	}
	if err := b.identify(ctx); err != nil {
		return err
	}
	// The listing comes first: if the data is empty after it, no listed backup can be of this data.
	names, listErr := b.opt.Place.List(ctx, inventory.Prefix)
	if b.origin.data.Empty = false; b.origin.data.ID != b.id {
		if err := b.readOrigin(ctx); err != nil {
			return fmt.Errorf("read the data: %w", err)
		}
	}
	var hidden []string
	if listErr == nil {
		hidden, listErr = b.opt.Place.List(ctx, inventory.HiddenPrefix)
	}
	if listErr == nil {
		b.follow(ctx, inventory.Parse(slices.Values(slices.Concat(names, hidden))).Judge(b.origin.data))
	}
	if unjudged := !b.origin.checked && !b.origin.data.Began.IsZero(); unjudged && !objstore.IsDenied(listErr) {
		return listErr
	}
	return nil
}

func (b *Backups) readOrigin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, originPause)
	defer cancel()
	revision, at, err := b.opt.Origin.Oldest(ctx)
	if err != nil {
		return err
	}
	d := inventory.Data{ID: b.id, Server: b.opt.Origin.Server, Oldest: at, Restored: revision != 0 && at.IsZero()}
	switch d.Empty = b.opt.Origin.Revision() == inventory.EmptyRevision; {
	case d.Empty:
		d.Began = wallClock().Truncate(time.Second)
	case revision == inventory.EmptyRevision+1 && wallClock().Sub(at) < newFor:
		d.Began = at
	}
	b.origin = origin{data: d, verdict: inventory.Verdict{Lost: b.origin.verdict.Lost}}
	return nil
}

// follow stores the markers of a verdict, and reports a change.
func (b *Backups) follow(ctx context.Context, v inventory.Verdict) {
	was := b.origin
	b.origin.verdict, b.origin.data.Follows, b.origin.checked = v, v.Follows, true
	if !was.checked {
		for _, last := range v.Foreign {
			b.log.WithField("newest", last.String()).Info(
				"the data is new; existing backups are taken for another server's, because it had another --name, --data-dir or --datastore")
		}
	}
	for _, name := range v.Markers {
		b.mark(ctx, name)
	}
	if v.Lost == was.verdict.Lost {
		return
	}
	b.last, b.recalls = time.Time{}, false // it was of other names
	b.opt.Metrics.setUnconfirmed(b.origin.unconfirmed())
	if b.origin.unconfirmed() {
		b.warnOfNewData(ctx)
	} else {
		b.log.Info("no backups of lost data are left beside this data; backups get their regular names")
	}
}

func (b *Backups) warnOfNewData(ctx context.Context) {
	v, newer := b.origin.verdict, ""
	pathOf := func(name string) string {
		return strings.TrimSuffix(b.opt.Place.String(), "/") + "/" + b.opt.FileName(name)
	}
	log := b.log
	if b.opt.Origin.Describe != nil {
		log = log.WithField("origin", b.opt.Origin.Describe(ctx, v.Lost.ID))
	}
	warn := func(path, text string) {
		log.WithFields(logrus.Fields{"backup": path, "restore": b.opt.Origin.Restore(path)}).Warn(text)
	}
	if b.opt.Origin.Newer != nil {
		newer = b.opt.Origin.Newer(ctx, v.Lost.ID, v.Lost.Revision)
	}
	warn(cmp.Or(newer, pathOf(v.Lost.String())),
		"this server started with new, empty data, but backups of earlier data exist. If a volume is not mounted, mount it and restart. "+
			"If the data is lost, stop the clients and all servers, then run keelson restore, which finds the backup and prints the next steps. "+
			"The attached command does the same without asking; in a cluster, run each node's own if it has --initial-cluster. If it does not, restore only the first node, and move the data directories of the others aside, so that they join it. "+
			"To keep the new data, move the earlier backups out of --snapshot-dir. Until then, new backups get hidden names that end in "+inventory.UnconfirmedSuffix)
	const choose = ". Look at both backups, and restore the one with the data that you need"
	if v.Forked.ID != "" {
		warn(pathOf(v.Forked.String()),
			"this backup was made later but has a lower revision, as after --force-new-cluster or a change of the clock"+choose)
	}
	if v.LostAgain.ID != "" {
		warn(pathOf(v.LostAgain.Unconfirmed()),
			"the data was lost more than once: this newer, unconfirmed backup has what clients wrote after the earlier loss, but nothing from before it"+choose)
	}
}

// mark stores a marker.
func (b *Backups) mark(ctx context.Context, name string) {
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
func (b *Backups) stored(n inventory.Snapshot) string {
	if b.origin.unconfirmed() {
		return n.Unconfirmed()
	}
	return n.String()
}
