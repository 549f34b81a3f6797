package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// removeLeftovers deletes what interrupted uploads, merges and removals have left.
func (k *keeper) removeLeftovers(ctx context.Context, b *Backup, p *progress) error {
	var names []string
	expired := k.expired(b)
	for _, t := range b.timelines {
		for _, c := range t.orphans {
			if c.writer <= p.writer && (slices.Contains(expired, t.attached[c][0]) || k.abandoned(ctx, b, c)) {
				names = append(names, t.attached[c]...)
			}
		}
	}
	for name := range b.sizes {
		if objstore.IsAbandoned(name) {
			names = append(names, name)
		}
	}
	return errors.Join(k.removePieces(ctx, b), k.remove(ctx, names))
}

// abandoned reports whether a full copy without a listed manifest was certainly never finished.
// Otherwise the manifest may come back, so the copy stays until it expires.
func (k *keeper) abandoned(ctx context.Context, b *Backup, c fullCopy) bool {
	if b.verified(c) {
		if !slices.Contains(k.reported, c) {
			k.reported = append(k.reported, c)
			k.Metrics.failures.Inc()
			k.Log.WithError(missingManifest(c)).Error("a full copy of the continuous backup cannot be restored; its other objects stay until it expires")
		}
		return false
	}
	if c != k.unfinished && b.hasAllParts(c) {
		return false
	}
	_, err := k.Bucket.Get(ctx, c.name())
	return errors.Is(err, fs.ErrNotExist)
}

func missingManifest(c fullCopy) error {
	return damaged(c.name(), "it is missing, or the storage cannot read it")
}

// removal returns the objects of a full copy in the order of deletion. The markers go first, so that
// an interrupted removal does not look like damage.
func (t *objects) removal(c fullCopy) (names []string) {
	var parts []string
	for _, name := range t.attached[c] {
		if name == c.name()+provenSuffix || name == c.name()+checkedSuffix {
			names = append(names, name)
		} else {
			parts = append(parts, name)
		}
	}
	if slices.Contains(t.fulls, c) {
		names = append(names, c.name())
	}
	return append(names, parts...)
}

func (s *Shipper) expired(b *Backup) []string {
	if s.KeepAll != nil && s.KeepAll() {
		return b.expired(s.Now(), math.MaxInt64)
	}
	names := b.expired(s.Now(), s.Retention)
	if len(names) > 0 && s.Longest != nil {
		names = b.expired(s.Now(), max(s.Retention, s.Longest()))
	}
	return slices.DeleteFunc(names, func(name string) bool {
		var timeline int64
		prefix, _, _ := strings.Cut(name, "-")
		return s.Held != nil && scan(prefix, objectPrefix, &timeline) && s.Held(timeline)
	})
}

// expired returns the objects that no state within the retention needs, in a safe order of deletion.
// The two newest full copies always stay.
func (l listing) expired(now time.Time, retention time.Duration) (names []string) {
	ages := l.ages(now)
	kept, covered := 0, false // covered: a kept full copy is older than the retention
	for _, t := range slices.Backward(l.timelines) {
		keep := len(t.fulls)
		if l.pending(t) && (keep > 0 || covered) {
			names = append(names, fmt.Sprintf(pendingName, t.number))
		}
		for ; keep > 0 && (!covered || kept < 2); kept++ {
			keep--
			covered = covered || ages[t.fulls[keep]] >= int64(retention/time.Second)
		}
		for _, c := range t.fulls[:keep] {
			names = append(names, t.removal(c)...)
		}
		for _, c := range t.orphans {
			if covered && kept >= 2 && (keep == len(t.fulls) || c.compare(t.fulls[keep]) < 0) {
				names = append(names, t.removal(c)...)
			}
		}
		if len(t.orphans) > 0 && (!covered || kept < 2) {
			continue // a copy whose manifest comes back needs its log
		}
		if len(t.fulls) > 0 && (!covered || kept < 2) && t != l.timelines[0] {
			continue // while earlier copies stay, the whole log can replace a damaged first copy: see standIn
		}
		log := t.log
		if keep < len(t.fulls) {
			log = log[:len(log)-len(t.after(eventlog.Position(t.fulls[keep].position)))]
		} else if !covered {
			continue
		}
		for _, o := range log {
			if t != l.newest() || o != t.log[len(t.log)-1] { // the next writer continues from the last one
				names = append(append(names, l.pieceNames(o.name)...), o.name)
			}
		}
	}
	return names
}

// makeRoom removes what has expired from a full bucket, if the backup is of this server's data. It
// needs no claim, for which there may be no space: no writer needs these objects.
func (s *Shipper) makeRoom(ctx context.Context) error {
	b := &Backup{bucket: s.Bucket}
	if _, _, err := s.survey(ctx, b); err != nil {
		return err
	}
	return s.remove(ctx, s.expired(b))
}

// abandonCopy frees the space of a full copy that did not fit, which the log needs. It also removes
// what has expired, so that the next attempt may fit.
func (k *keeper) abandonCopy(ctx context.Context, b *Backup, p *progress) error {
	if _, err := k.look(ctx, b, p); err != nil {
		return err
	}
	return errors.Join(k.removeLeftovers(ctx, b, p), k.remove(ctx, k.expired(b)))
}

// expireAndProve runs once for each full copy: it removes what has expired, and proves the rest.
func (k *keeper) expireAndProve(ctx context.Context, b *Backup, p *progress) error {
	t, err := k.look(ctx, b, p)
	if err != nil || len(t.fulls) == 0 {
		return err
	}
	for _, c := range t.fulls {
		if _, ok := b.sizes[c.name()+provenSuffix]; ok {
			k.Metrics.verified(k.stamps[c], k.Now, provenSuffix)
		} else if _, ok := b.sizes[c.name()+checkedSuffix]; ok {
			k.Metrics.verified(k.stamps[c], k.Now, checkedSuffix)
		} else if c == t.fulls[len(t.fulls)-1] && c != k.disproved {
			removeErr := k.remove(ctx, k.expired(b))
			if t, err = k.look(ctx, b, p); err == nil {
				err = k.prove(ctx, b, t, c)
			}
			return errors.Join(removeErr, err)
		}
	}
	return nil
}

// prove restores the previous full copy and the log up to c, and compares the result with the hash
// that the live data had there. Without a previous copy, it restores c.
func (k *keeper) prove(ctx context.Context, b *Backup, t *objects, c fullCopy) error {
	base, suffix := c, provenSuffix
	if i := slices.Index(t.fulls, c); i > 0 && t.fulls[i-1].position < c.position {
		base = t.fulls[i-1]
	}
	err := k.compare(ctx, b, t, base, c)
	if errors.Is(err, agekey.ErrNoKey) {
		suffix = checkedSuffix
		err = b.checkChain(ctx, t, base)
	}
	if errors.Is(err, errDamaged) {
		k.disproved = c
	}
	if err == nil {
		err = create(ctx, k.Bucket, c.name()+suffix, frame{header: header{Name: c.name() + suffix, Time: c.time}}.encode())
	}
	if err != nil {
		return fmt.Errorf("test restore: %w", err)
	}
	k.Metrics.verified(k.stamps[c], k.Now, suffix)
	return nil
}

func (k *keeper) compare(ctx context.Context, b *Backup, t *objects, base, c fullCopy) error {
	manifest, err := b.named(ctx, c.name())
	if err != nil {
		return err
	}
	q := Query{Aside: k.Aside, proof: true, exact: true, position: eventlog.Position(c.position)}
	src, err := b.load(ctx, t, base, q)
	if err != nil {
		return err
	}
	defer src.Close()
	hash, err := digest(ctx, src, func(*eventlog.Record) error { return nil })
	if err == nil && hash != manifest.Hash {
		return damaged(base.name(), "it restores to hash %08x at revision %d, but the live data had %08x", hash, c.revision, manifest.Hash)
	}
	return err
}

// checkChain verifies the checksums and the order of a full copy and the log after it.
func (b *Backup) checkChain(ctx context.Context, t *objects, base fullCopy) error {
	ignore := func(string, frame) error { return nil }
	manifest, err := b.readCopy(ctx, base, ignore)
	if err != nil {
		return err
	}
	return b.chain(ctx, t, manifest.ID, eventlog.Position(base.position), ignore)
}

// Lifetime returns how long a deleted value stays: until the next full copy is older than the retention.
func Lifetime(retention time.Duration) time.Duration { return min(fullInterval, retention) + retention }
