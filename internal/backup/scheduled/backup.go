// Package scheduled makes snapshots of the data on a schedule and keeps some of them, in a
// directory or in S3-compatible storage:
//
//	schedule ─▶ write to a temporary file ─▶ read it back and compare
//	               ─▶ keep it under its name, durably ─▶ remove older ones
//
// It makes one backup at a time. Before a backup is verified, no older one is removed except
// for lack of disk space, and in a directory no file has its name. (In S3 the object has its
// name from the end of the upload on. If it does not verify it is removed, and until that
// succeeds this process does not count it as a backup.)
//
// # Limits
//
//   - A backup must leave 128 MiB free, or an eighth of a small disk. It may take 10 minutes plus 1 s per MiB.
//   - Retention spares backups above the store's revision, and all backups during a CORRUPT alarm. A clock that is
//     ahead looks like a long outage, and expires backups.
//   - After a start with empty data, new backups are hidden *.unconfirmed files. The loss goes unnoticed if the
//     server's name or data location has changed, or if the backups cannot be listed before the first compaction.
//   - In AWS's config files, role_arn is ignored, and a secret must not contain # or ;. A service account's token goes
//     to Amazon unless AWS_ENDPOINT_URL_STS is set.
package scheduled

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/wallclock"
)

// errSlow: the snapshot was not written in the time that its size allows.
var errSlow = errors.New("it took too long")

// Contents describes a snapshot.
type Contents struct {
	Revision  int64 // the current one
	Compacted int64
	Records   int64 // versions of keys
	Leases    int
	Hash      uint32
}

// Place is where backups are kept. Its methods are for one goroutine.
type Place interface {
	// String names the place, without anything secret.
	String() string

	// Try checks that backups can be kept and removed. The error is ErrNotRemoved if only
	// the removal fails.
	Try(ctx context.Context) error

	// List returns the names that begin with prefix.
	List(ctx context.Context, prefix string) ([]string, error)

	// Keep moves the file at path into the place; the file may be gone afterwards. On
	// return the backup is there under name, complete and durable. After an error,
	// anything that remains under name is not a backup.
	Keep(ctx context.Context, path, name string) error

	// Remove removes a backup. It is no error if the backup does not exist.
	Remove(ctx context.Context, name string) error

	// Tidy removes the remains of interrupted backups whose names begin with prefix.
	Tidy(ctx context.Context, prefix string) error
}

// Options of Backups. All but OwnCopy, Lock, Origin, Held, ExpireEarlier, OnNodeDisk, FileName, FirstPause and Reserve must be set.
type Options struct {
	Schedule  Schedule
	Retention Retention
	Place     Place

	// ID names the data in the names of its backups, with 16 hexadecimal digits. It
	// changes when the data is replaced. Only ExpireEarlier removes backups of another ID.
	ID func(ctx context.Context) (string, error)

	// Dir is a directory for snapshots that are being made. Processes share it.
	Dir string

	// Write writes a snapshot to a new file at path, durably.
	Write func(ctx context.Context, path string) (Contents, error)

	// Verify reads all of a snapshot, and fails if its checksums do not match.
	Verify func(ctx context.Context, path string) (Contents, error)

	// Size is about how large the next snapshot will be, in bytes.
	Size func() int64

	// Mine reports whether this process makes the backups now. The error says why no
	// process can.
	Mine func() (bool, error)

	// OwnCopy, if set and true, makes another process's backup a minute later if Place does not have it, as when each
	// process has its own directory.
	OwnCopy func() bool

	// Lock, if set, waits until no other process makes a backup. The others then wait until release is called, or for limit.
	Lock func(ctx context.Context, limit time.Duration) (release func(), err error)

	// Doubt returns the reason if older backups may be better than a new one, so that
	// they must stay; else an empty text.
	Doubt func() string

	// Others, if set, returns the retentions of the other processes. A backup stays if any of them keeps it.
	Others func() []Retention

	// Origin, if set, protects the backups of data that the server has lost.
	Origin *Origin

	// Held, if set, reports whether the backup with this name must stay whatever the retention and the disk say.
	Held func(name string) bool

	// ExpireEarlier, if set, applies the retention to the backups that the data had under earlier IDs.
	// It returns how many it has removed.
	ExpireEarlier func(ctx context.Context) (int, error)

	// OnNodeDisk, if set, reports whether Place is a directory on a disk that the node needs. The oldest
	// backups then give way before the kubelet would evict pods.
	OnNodeDisk func() bool

	// FileName, if set, returns the name that Place has really given to a backup, for the log.
	FileName func(name string) string

	Metrics *Metrics
	Log     *logrus.Entry

	FirstPause time.Duration // before the second try: 10 s
	Reserve    int64         // bytes that must stay free beside the snapshot: space.Spare
}

const (
	defaultFirstPause = 10 * time.Second
	maxPause          = 10 * time.Minute

	// lookAgain is how often a waiting process repeats a failed check, and looks whether the
	// process that makes the backups has stopped.
	lookAgain = time.Minute
	// lateAfter is the delay from which on a backup counts as late.
	lateAfter = 2 * lookAgain
	// settleTime is how long after the start an overdue backup is made at
	// the latest.
	settleTime = time.Minute

	// skew is how far the clocks of two servers may be apart.
	skew = time.Hour

	// A snapshot must be written in writeTime, and a second for each
	// writeRate bytes.
	writeTime = 10 * time.Minute
	writeRate = 1 << 20
)

// Backups makes backups.
type Backups struct {
	opt Options
	log *logrus.Entry

	id      string    // the ID of the data when it was last read
	last    time.Time // of the newest backup known
	recalls bool      // last is known, as far as possible
	doubted bool      // it was logged that last is unknown

	origin origin

	planned wallclock.Stamp // when the schedule was last fitted to the clock
	stamps  wallclock.Stamps[inventory.Snapshot]
	idle    atomic.Bool // Run is not using the place
	extra   atomic.Bool // see Request

	// failed has the names for which Keep has failed. Files or objects with these names
	// are removed, and until then do not count as backups.
	failed map[string]bool
}

// New returns Backups that Run makes.
func New(opt Options) *Backups {
	if opt.FirstPause == 0 {
		opt.FirstPause = defaultFirstPause
	}
	if opt.FileName == nil {
		opt.FileName = func(name string) string { return name }
	}
	return &Backups{opt: opt, log: opt.Log.WithField("place", opt.Place.String()), failed: make(map[string]bool), stamps: make(wallclock.Stamps[inventory.Snapshot])}
}

// Run makes backups until ctx ends; the result is nil. If a backup was due while the
// process did not run, while the machine slept, or while another process should have
// made it, Run makes it later. It skips a backup that was due while it made another.
func (b *Backups) Run(ctx context.Context) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { b.watchMount(ctx) })
	b.planned = wallclock.Mark(wallClock())
	b.opt.Metrics.refused.Store(false)           // Metrics may outlive a run
	b.opt.Metrics.next.Set(seconds(wallClock())) // until the place is listed, a backup may be due
	b.try(ctx)
	if err := durable.ClearWork(b.opt.Dir); err != nil {
		b.log.WithError(err).Warn(notCleared)
	}
	_ = b.checkOrigin(ctx) // wait tries again
	b.recall(ctx)
	next := b.first()
	now := wallClock()
	if zone := b.opt.Schedule.unknownZone(); zone != "" {
		b.log.WithField("TZ", zone).Warn("TZ names an unknown time zone, so the backup schedule uses UTC: use a name such as Europe/Berlin")
	}
	b.opt.Metrics.next.Set(seconds(next))
	settled := next
	if !next.After(now) {
		settled = now.Add(min(settleTime, b.opt.Schedule.Next(now).Sub(now)))
	}
	b.log.WithFields(logrus.Fields{"schedule": b.opt.Schedule.String(), "next": settled.Format(time.RFC3339)}).Info("backups are scheduled")
	if !next.After(now) && !b.sleep(ctx, settled.Sub(now)) {
		return nil
	}
	for {
		var ok bool
		if next, ok = b.wait(ctx, next); !ok {
			return nil
		}
		begin := next
		if now := wallClock(); now.Sub(next) > lateAfter {
			b.log.WithField("due", next.Format(time.RFC3339)).Warn("a backup is late: the server was not running, the machine slept, or its clock was changed")
			begin = now
		}
		b.due(ctx, next, b.opt.Schedule.Next(begin))
		next = b.after(ctx, begin)
		b.opt.Metrics.next.Set(seconds(next))
	}
}

// Request makes a backup due now, in addition to the schedule. It does not wait.
func (b *Backups) Request() { b.extra.Store(true) }

// wallClock returns the time of day, not the monotonic time: it follows the machine's
// clock when that is set. Tests replace it.
var wallClock = func() time.Time { return time.Now().Round(0) }

// first returns when the first backup is due. A backup is overdue if there is none, or if
// one was due since the newest.
func (b *Backups) first() time.Time {
	now := wallClock()
	switch {
	case !b.recalls:
		return b.opt.Schedule.Next(now)
	case b.last.IsZero():
		return now
	}
	next := b.opt.Schedule.Next(b.last)
	if !next.After(now) {
		b.log.WithFields(logrus.Fields{"due": next.Format(time.RFC3339), "newest": b.last.Format(time.RFC3339)}).Info("a backup is overdue")
	}
	return next
}

// recall finds the newest existing backup.
func (b *Backups) recall(ctx context.Context) {
	var found []inventory.Snapshot
	err := b.identify(ctx)
	if err == nil {
		found, err = b.list(ctx)
	}
	if err != nil {
		if ctx.Err() == nil && !b.doubted {
			b.doubted = true
			b.log.WithError(err).Warn("existing backups could not be listed; trying again")
		}
		return
	}
	b.recalls, b.doubted = true, false
	future, limit := 0, wallClock().Add(skew)
	for _, n := range found {
		switch {
		case n.Time.After(limit): // this clock is wrong, or was wrong then
			future++
		case n.Time.After(b.last) || b.last.After(limit):
			b.last = n.Time
			if !b.origin.unconfirmed() { // else it protects nothing
				b.opt.Metrics.listed.Store(n.Time.Unix())
			}
		}
	}
	b.opt.Metrics.future.Set(float64(future))
	if future > 0 {
		b.log.WithField("backups", future).Warn("some backups have a date in the future: this machine's clock is wrong now, or was wrong then")
	}
}

// wait waits until next, which changes if the clock is set. It
// returns false when ctx has ended.
func (b *Backups) wait(ctx context.Context, next time.Time) (time.Time, bool) {
	for {
		if b.stepped() {
			now := wallClock()
			b.log.Info("the clock was set or the machine slept; rescheduling backups")
			if b.planned = wallclock.Mark(now); b.recalls { // otherwise the place may never be listable
				b.last, b.recalls, next = time.Time{}, false, b.opt.Schedule.Next(now)
			}
		}
		pause := lookAgain
		if (!b.origin.checked || b.origin.unconfirmed()) && b.checkOrigin(ctx) != nil {
			pause = originPause
		}
		if !b.recalls {
			if b.recall(ctx); b.recalls {
				if first := b.first(); first.Before(next) {
					next = first
				}
			}
		}
		now := wallClock()
		if earlier := b.opt.Schedule.Next(now); earlier.Before(next) && next.After(now) {
			next = earlier
		}
		if soon := now.Truncate(time.Second).Add(time.Second); b.extra.Swap(false) && soon.Before(next) { // names have whole seconds
			next = soon
		}
		b.opt.Metrics.next.Set(seconds(next))
		left := next.Sub(now)
		if left <= 0 {
			return next, ctx.Err() == nil
		}
		if !b.sleepUnless(ctx, min(left, pause), b.extra.Load) {
			return next, false
		}
		b.retry(ctx)
		b.makeRoom(ctx, 0)
	}
}

// sleep returns early after a step of the clock, and false when ctx has ended.
func (b *Backups) sleep(ctx context.Context, d time.Duration) bool {
	return b.sleepUnless(ctx, d, func() bool { return false })
}

func (b *Backups) sleepUnless(ctx context.Context, d time.Duration, wakes func() bool) bool {
	b.idle.Store(true)
	defer b.idle.Store(false)
	for end := time.Now().Add(d); time.Until(end) > 0 && ctx.Err() == nil && !b.stepped() && !wakes(); {
		jobs.Sleep(ctx, min(time.Until(end), jobs.UntilTick()))
	}
	return ctx.Err() == nil
}

// stepped reports whether the next backup was planned by another setting of the clock.
func (b *Backups) stepped() bool { return b.planned.Stepped(wallClock()) }

// after returns the next time after t. If that has passed long ago, it logs this and
// returns the next one from now on.
func (b *Backups) after(ctx context.Context, t time.Time) time.Time {
	now := wallClock()
	next := b.opt.Schedule.Next(t)
	if now.Sub(next) <= lateAfter || ctx.Err() != nil || b.stepped() {
		return next
	}
	b.log.WithField("due", next.Format(time.RFC3339)).Warn("a backup was skipped: it was due while the previous one was still running")
	return b.opt.Schedule.Next(now)
}

// due makes the backup that is due at time at, unless another process makes it. While
// it is another's turn, due waits. After a failure it tries again, until the next
// backup is due.
func (b *Backups) due(ctx context.Context, at, until time.Time) {
	for pause, other := b.opt.FirstPause, false; !b.stepped(); {
		b.removeFailed(ctx)
		mine, err := b.opt.Mine()
		b.opt.Metrics.active.Set(truth(mine && err == nil))
		if err == nil && !mine && (!other || b.opt.OwnCopy == nil || !b.opt.OwnCopy()) {
			if !other {
				b.log.Debug("a backup is due; another server makes it, and this one only if that server stops")
			}
			other = true
			jobs.Report(ctx, jobs.Backup, nil) // its earlier failures no longer matter
			left := until.Sub(wallClock())
			if left <= 0 || !b.sleep(ctx, min(left, lookAgain)) {
				return
			}
			b.refreshFindings(ctx, at)
			continue
		}
		if err == nil {
			err = b.checkOrigin(ctx)
		}
		if err == nil && !b.exists(ctx, at) { // else another server has made it
			err = b.backupLocked(ctx, at)
		}
		jobs.Report(ctx, jobs.Backup, err)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			b.log.Info("a backup was canceled: the server is stopping")
			return
		}
		b.opt.Metrics.failures.Inc()
		log := b.log.WithError(err)
		if !wallClock().Add(pause).Before(until) {
			log.Error("backup failed; the next one is made on schedule")
			return
		}
		log.WithField("again", pause.String()).Error("backup failed; trying again")
		if !b.sleep(ctx, pause) {
			return
		}
		pause = jobs.Backoff{First: b.opt.FirstPause, Last: maxPause}.After(pause)
	}
}

// exists reports whether the place has the backup that was due at a time.
func (b *Backups) exists(ctx context.Context, due time.Time) bool {
	b.recall(ctx)
	return !b.last.Before(due) && !b.last.After(wallClock().Add(skew))
}

// refreshFindings updates the findings of a process that makes no backup, which would clear them.
func (b *Backups) refreshFindings(ctx context.Context, due time.Time) {
	b.retry(ctx)
	if b.origin.unconfirmed() {
		_ = b.checkOrigin(ctx) // the next round repeats it
	}
	justMade := b.last.Before(due) && b.exists(ctx, due)
	if justMade && b.opt.Metrics.undeletable.Load() {
		b.try(ctx)
	}
}

// list returns the backups of the data that was last identified, the oldest first.
func (b *Backups) list(ctx context.Context) ([]inventory.Snapshot, error) {
	names, err := b.opt.Place.List(ctx, b.prefix())
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return b.failed[name] })
	if b.origin.unconfirmed() {
		for i, name := range names {
			names[i] = strings.TrimSuffix(name[1:], inventory.UnconfirmedSuffix)
		}
	}
	found := parseNames(names, b.id)
	b.stamps = b.stamps.Update(found, dateOf, wallClock())
	b.opt.Metrics.setOldest(found)
	return found, nil
}

func (b *Backups) isHeld(s inventory.Snapshot) bool {
	return b.opt.Held != nil && b.opt.Held(s.String())
}

// identify reads the present ID of the data.
func (b *Backups) identify(ctx context.Context) error {
	id, err := b.opt.ID(ctx)
	if err != nil {
		return fmt.Errorf("cannot read the name for the backups: %w", err)
	}
	if b.id != "" && id != b.id {
		b.log.WithFields(logrus.Fields{"id": id, "before": b.id}).Warn("the data was replaced, as by a restore: new backups get another name")
	}
	b.id = id
	return nil
}

// prefix returns the prefix of the names of this data's backups.
func (b *Backups) prefix() string {
	if b.origin.unconfirmed() {
		return inventory.HiddenPrefix + b.id + "-"
	}
	return inventory.Prefix + b.id + "-"
}
