package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

const (
	roundInterval = 15 * time.Minute
	fullInterval  = 24 * time.Hour

	// minLogBytes is the least log that causes an early full copy.
	minLogBytes = 256 << 20

	damageFound = "objects of the continuous backup are missing or damaged; making a new full copy"
)

// keeper makes full copies, and merges, removes and proves. It runs beside the shipper, so that a
// long upload does not delay the log.
type keeper struct {
	*Shipper
	disproved  fullCopy   // its proof has failed, and is not repeated
	unfinished fullCopy   // this process has begun it, and has not seen its manifest stored
	reported   []fullCopy // their absent manifests are logged
	searched   string     // the claim and timeline for which findCopy has run

	stamps wallclock.Stamps[fullCopy] // of the last listing
	intact map[string]int64           // the sizes that merged objects had when they were last read
}

func (k *keeper) run(ctx context.Context) {
	pause, retry := roundInterval, k.Interval
	for {
		select {
		case <-time.After(pause):
		case <-k.keep:
		case <-ctx.Done():
			return
		}
		err := k.round(ctx)
		if err == nil || ctx.Err() != nil || errors.Is(err, errSuperseded) { // the shipper reports that
			pause, retry = roundInterval, k.Interval
			continue
		}
		k.Metrics.failures.Inc()
		pause, retry = min(retry, roundInterval), min(4*retry, roundInterval)
		k.Log.WithError(err).WithField("again", pause.String()).Error("maintenance of the continuous backup failed")
	}
}

// round does all maintenance that is due.
func (k *keeper) round(ctx context.Context) error {
	p := k.progress.Load()
	if p.timeline == 0 {
		return nil
	}
	b := &Backup{bucket: k.Bucket, keys: k.Keys}
	t, err := k.look(ctx, b, p)
	if err != nil {
		return err
	}
	k.findCopy(ctx, b, t, p)
	// A bucket that refuses deletions must still get full copies.
	cleanErr := k.removeLeftovers(ctx, b, p)
	broken, mergeErr := k.merge(ctx, b, t, p)
	due, err := k.fullCopyDue(ctx, b, t, broken)
	if err == nil && due {
		if err = k.copyAll(ctx, p); err == nil {
			k.setRestorable(p)
		} else if objstore.IsFull(err) {
			err = errors.Join(err, k.abandonCopy(ctx, b, p))
		}
	} else if err == nil {
		k.setRestorable(p)
	}
	if err == nil {
		err = k.expireAndProve(ctx, b, p)
	}
	return errors.Join(cleanErr, mergeErr, err)
}

// findCopy reports an existing full copy once after an attach, since the first merge can take minutes.
func (k *keeper) findCopy(ctx context.Context, b *Backup, t *objects, p *progress) {
	if k.searched == p.claim+p.id {
		return
	}
	if k.searched = p.claim + p.id; len(t.fulls) == 0 {
		return
	}
	if _, _, err := b.checkCopy(ctx, t.fulls[len(t.fulls)-1]); err == nil && k.progress.Load().id == p.id { // fullCopyDue reports errors
		k.copied.Store(p.timeline)
		k.Metrics.restorable.Set(1)
	}
}

func (k *keeper) setRestorable(p *progress) {
	if k.restorable.Store(p.timeline); k.progress.Load().id == p.id {
		k.Metrics.restorable.Set(1)
	}
}

// look lists the bucket. The fence is checked afterwards, so a later writer's objects are never in
// a listing that is acted on.
func (k *keeper) look(ctx context.Context, b *Backup, p *progress) (*objects, error) {
	err := b.list(ctx)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	t := b.newest()
	if _, ok := b.sizes[fmt.Sprintf(timelineName, p.timeline)]; err != nil || !ok || b.writer < p.writer {
		k.reattach.Store(true)
		return nil, damaged(fmt.Sprintf(timelineName, p.timeline), "it or its writer's claim is missing")
	}
	if err := checkClaim(ctx, k.Bucket, p.writer, p.claim); err != nil {
		k.reattach.Store(true)
		return nil, err
	}
	k.stamps = k.stamps.Update(t.fulls, func(c fullCopy) time.Time { return time.Unix(c.time, 0) }, k.Now())
	if i := slices.IndexFunc(b.timelines, func(t *objects) bool { return len(t.fulls) > 0 }); i >= 0 {
		k.Metrics.earliest.Set(float64(b.timelines[i].fulls[0].time))
	}
	if t.number != p.timeline {
		err = errSuperseded
	} else {
		err = checkFence(ctx, k.Bucket, p.writer)
	}
	if errors.Is(err, errSuperseded) {
		k.reattach.Store(true)
	}
	return t, err
}

// fullCopyDue decides on a full copy. The chain is damaged before position broken.
func (k *keeper) fullCopyDue(ctx context.Context, b *Backup, t *objects, broken eventlog.Position) (bool, error) {
	if len(t.fulls) == 0 {
		return true, nil
	}
	last := t.fulls[len(t.fulls)-1]
	manifest, copyBytes, err := b.checkCopy(ctx, last)
	if err != nil && !errors.Is(err, errDamaged) {
		return false, err
	}
	if err != nil || int64(broken) > last.position {
		k.Metrics.failures.Inc()
		k.Metrics.restorable.Set(0)
		k.copied.Store(0)
		if unreadable := b.unreadable.Load(); err == nil && unreadable != nil {
			err = unreadable
		}
		err = cmp.Or(err, damaged(last.name(), "a part of the log after it is missing or unreadable"))
		k.Log.WithError(err).Error(damageFound)
		return true, nil
	}
	age := k.Now().Sub(time.Unix(last.time, 0)).Abs()
	return age >= min(fullInterval, k.Retention) || last == k.disproved && age >= time.Hour ||
		manifest.Keys != k.Keys.Fingerprint || b.bytes(t, last)-copyBytes > max(minLogBytes, 2*copyBytes), nil
}
