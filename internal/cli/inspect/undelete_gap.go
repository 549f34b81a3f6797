package inspect

import (
	"fmt"

	"github.com/keelson-io/keelson/internal/kube/objects"
)

// when says where a deletion began, as exactly as that is known.
func (d deletion) when() string {
	if d.inGap {
		return fmt.Sprintf("in a gap of the history, after revision %d,", d.revision-1)
	}
	return fmt.Sprintf("at revision %d", d.revision)
}

// noteGap warns if the last known contents of a namespace or definition are older than its deletion.
func (u *undeleter) noteGap(t objects.Target, began deletion) {
	if began.inGap {
		u.notef("the deletion of %s began in a gap of the history, after revision %d; objects created or changed since then may be missing or outdated", t.Label, began.revision-1)
	}
}
