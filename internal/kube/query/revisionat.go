package query

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// clockTolerance is how far the times in objects can be out of order, because requests overtake each other.
const clockTolerance = time.Minute

// RevisionAt returns the newest revision that is known to be from a time or earlier. If
// the source has no times, it uses the times in objects: of their creation, of their
// changes as log shows them, and of the renewal of leases. With allKeys, it also looks outside
// the prefix. known is a revision that is known to be old enough, or 0. With past.ErrGap,
// it returns the revision before the gap.
func (o *Store) RevisionAt(ctx context.Context, until time.Time, allKeys bool, known int64, warn func(string, ...any)) (int64, error) {
	dated := past.In(past.Prefix(o.Prefix))
	if r, ok := o.Reader.(*restrictedReader); ok {
		dated = past.In(r.readable...)
	} else if allKeys {
		dated = past.In(past.Prefix(""))
	}
	_, compacted := o.Revisions()
	dated.Before, dated.Pick, dated.Since = true, past.PickMoment, until
	managers := o.NewManagerHistory()
	var newest, over, misdated int64 // over is the first revision after until; misdated is a later one from before
	var overAt time.Time             // zero if the source has dated that revision, so that no clock is in doubt
	var gap int64                    // the last gap that began by until follows this revision
	oldest := fmt.Sprint(max(compacted, 1))
	renewed := make(map[string]time.Time)
	var refused error
	dated.Gap = func(g past.Gap) {
		if !until.Before(g.Ended) {
			known = max(known, g.Until)
		} else if !g.Began.IsZero() && until.Unix() > g.Began.Unix() {
			known, refused = g.After, g.Refuse(LocalTime(until))
		}
	}
	err := o.Versions(ctx, dated, func(v *past.Version) error {
		if over != 0 && overAt.IsZero() {
			return nil
		}
		if over == 0 && v.Unseen != 0 && !v.After.After(until) {
			gap = v.Unseen
		}
		if v.Revision < compacted || v.Revision == compacted && v.Time.IsZero() { // they date no revision that can be selected
			return nil
		}
		at, lease := o.writtenAt(v, managers)
		if lease {
			if _, seen := renewed[string(v.Key)]; !seen && v.Before != nil {
				before, _ := o.DecodeUnmasked(string(v.Key), v.Before, v.Revision) // otherwise the time is zero
				renewed[string(v.Key)] = renewedAt(before.Fields)
			}
			if !at.After(renewed[string(v.Key)]) {
				return nil // changed, but not renewed
			}
			renewed[string(v.Key)] = at
		}
		switch {
		case over != 0:
			if !at.IsZero() && !at.After(until) && overAt.Sub(at) > clockTolerance {
				misdated = v.Revision
			}
		case at.After(until), v.After.After(until):
			if !at.IsZero() {
				oldest += ", and the earliest state is --at=" + LocalTime(at.Add(time.Second-1))
			}
			if over = v.Revision; v.Time.IsZero() && !v.After.After(until) {
				overAt = at
			}
		case !at.IsZero(), !v.Until.IsZero() && !v.Until.After(until):
			newest = v.Revision
			if v.Unseen != 0 {
				newest = v.Unseen // the last revision before it whose objects are all known
			}
		}
		return nil
	})
	if refused != nil {
		return known, refused
	}
	if newest = max(newest, known); misdated > newest {
		warn("a clock was wrong, so the selected state may be too old: revision %d is dated %s, but the later revision %d is dated %s or earlier; "+
			"check with keelson log, and select a revision instead of a time", over, LocalTime(overAt), misdated, LocalTime(until))
	}
	if newest != 0 && newest <= gap {
		warn("the history has a gap after revision %d, so the selected state may be much older than %s; keelson log shows the known changes",
			gap, LocalTime(until))
	}
	if err == nil && newest == 0 {
		err = o.errTooEarly(until, oldest)
	}
	return newest, err
}

// errTooEarly refuses a time before the history. It points to backups only if something is compacted.
func (o *Store) errTooEarly(until time.Time, oldest string) error {
	_, compacted := o.Revisions()
	if compacted > 1 {
		oldest += "; " + o.OlderAdvice("it")
	}
	return ErrNotStored.Errorf("%s has no revision known to be from %s or earlier; the oldest one stored is %s",
		o.Name, LocalTime(until), oldest)
}

// writtenAt returns when a version was written, according to the source, a new or changed
// object or a renewed lease; zero if that is unknown.
func (o *Store) writtenAt(v *past.Version, managers *ManagerHistory) (at time.Time, lease bool) {
	if !v.Time.IsZero() || v.Deleted {
		return v.Time, false
	}
	e := o.ParseKey(v)
	e.writtenBack = managers.Note(v)
	lease = e.Resource.Name == "leases" && e.Resource.Group == "coordination.k8s.io"
	if !lease && v.Created != v.Revision {
		if v.Before == nil || v.Unseen != 0 { // managedFields may date an earlier write
			return at, false
		}
		now, before := kubemeta.Read(v.Value), kubemeta.Read(v.Before)
		ordinary := before.Intent != 0 && now.Created.Equal(before.Created) && now.Deleting == before.Deleting && !e.writtenBack
		if ordinary && now.LastWrite() > max(before.LastWrite(), 0) { // spares decoding most
			return time.Unix(now.LastWrite(), 0), false
		}
		return o.changeOf(e).At, false
	}
	fields := o.DecodeEntry(v).Object.Fields
	if lease {
		return renewedAt(fields), true
	}
	at, _ = time.Parse(time.RFC3339, nested.String(fields, "metadata", "creationTimestamp")) // zero if it is missing
	return at, false
}

// renewedAt dates a Lease. renewTime comes from the holder's clock, which may be wrong, so the
// API server's less precise time in managedFields takes precedence if the two disagree.
func renewedAt(lease map[string]any) time.Time {
	var managed time.Time
	for _, entry := range model.Entries(lease) {
		if at, _ := time.Parse(time.RFC3339, nested.String(entry, "time")); at.After(managed) {
			managed = at
		}
	}
	renewed, _ := time.Parse(time.RFC3339, nested.String(lease, "spec", "renewTime"))
	if managed.IsZero() || renewed.Truncate(time.Second).Equal(managed) {
		return renewed
	}
	return managed
}
