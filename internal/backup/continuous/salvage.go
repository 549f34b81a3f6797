package continuous

import (
	"errors"

	"github.com/keelson-io/keelson/internal/backup/lineage"
)

// stoppedError is damage that a replay has met after it had reached a revision.
type stoppedError struct {
	error
	revision int64
}

func (e stoppedError) Unwrap() error { return e.error }

// Salvage is for a Read of the newest state that has failed with err. It reports whether that state is lost for certain, unlike
// after an outage, a denial or without the key. intact is the highest revision that an operator may still be able to restore.
// timelines are from Origins.
func (b *Backup) Salvage(err error, timelines []lineage.Timeline) (intact int64, lost bool) {
	lost = errors.Is(err, errDamaged) || errors.Is(err, ErrOutside)
	if !lost || b.unreadable.Load() != nil {
		return 0, false
	}
	if stopped, ok := errors.AsType[stoppedError](err); ok {
		intact = stopped.revision
	}
	for _, t := range timelines[:max(len(timelines)-1, 0)] {
		intact = max(intact, t.Revision)
	}
	return intact, true
}
