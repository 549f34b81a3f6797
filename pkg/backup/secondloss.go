package backup

import (
	"slices"
	"strings"
)

// lostAgain returns the newest unconfirmed backup with data that this server made after restore,
// but before its current data began; it is zero if there is none. hidden are the place's hidden
// names, and me is the hash in this server's owner markers.
func (b *Backups) lostAgain(hidden []string, me string, restore backupName) (newest backupName) {
	for _, name := range hidden {
		name, unconfirmed := strings.CutSuffix(strings.TrimPrefix(name, "."), unconfirmedSuffix)
		n, ok := parseName(name)
		switch {
		case !ok || !unconfirmed || n.revision <= emptyRevision || n.at.Before(restore.at):
		case n.id == b.id && !n.at.Before(b.origin.began): // of the current data
		case b.opt.Origin.Server != "" && !slices.Contains(hidden, ownerMarker(n.id)+me):
		case n.at.After(newest.at), n.at.Equal(newest.at) && n.revision > newest.revision:
			newest = n
		}
	}
	return newest
}
