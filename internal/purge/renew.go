package purge

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
)

func (p *Purge) reach() int64 { return max(p.Revision, p.requested) }

// Limit fits p to data that shares its past only up to a revision. Later revisions there are new writes.
func (p *Purge) Limit(revision int64) {
	p.requested = p.reach()
	p.Revision = min(p.requested, revision)
}

// Renew fits p to data that a restore, a rollback, a failover or a move has brought. current has the revisions of
// its keys, and purged says which of these versions have a purged value. Clients need those, so they stay, and are
// marked as revived. Renew returns their keys, unless they were marked before. Copies of p do not change.
func (p *Purge) Renew(current map[string]int64, purged func(key string, revision int64) bool) (revived []string) {
	p.spared, p.revived = maps.Clone(p.spared), maps.Clone(p.revived)
	for key, revision := range current {
		if !p.Ranges.Has(key) {
			continue
		}
		isPurged := !p.spared.has(key, revision) && purged(key, revision) && !strings.HasPrefix(key, Prefix)
		if isPurged {
			p.revived, revived = p.revived.with(key, revision), append(revived, key)
		}
		if isPurged || revision <= p.Revision {
			p.Spare(key, revision)
		}
		delete(p.revived, fingerprint(key, AnyVersion))
		if p.revived.has(key, revision) {
			p.revived = p.revived.with(key, AnyVersion)
		}
	}
	return revived
}

// AnyVersion makes Revived ask about a key. A later version may keep the value, as when a controller adds a label.
const AnyVersion = 0

// Revived reports whether a version has brought a purged value back, and its key has not been purged since.
func (l List) Revived(key string, revision int64) bool {
	return slices.ContainsFunc(l, func(p Purge) bool {
		settles := func(later Purge) bool { return later.Revision >= p.Recorded && later.Ranges.Has(key) }
		return p.revived.has(key, revision) && !slices.ContainsFunc(l, settles)
	})
}

// RevivedRanges returns the keys for which Revived can be true.
func (l List) RevivedRanges() pack.Ranges {
	return slices.DeleteFunc(slices.Clone(l), func(p Purge) bool { return len(p.revived) == 0 }).Ranges()
}

// Hides reports whether a version in a backup has a purged value.
func (l List) Hides(key string, revision int64) bool {
	return l.Covers(key, revision) || l.Revived(key, revision)
}

// ForBackup undoes Limit for the purges that followed a backup, since that can have the discarded revisions.
func (l List) ForBackup(taken time.Time) List {
	l = slices.Clone(l)
	for i, p := range l {
		if taken.Before(p.Time) && p.reach() > p.Revision {
			l[i].Revision, l[i].Recorded = p.reach(), p.reach()+1
		}
	}
	return l
}
