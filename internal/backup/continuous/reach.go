package continuous

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Reach says how far back the objects of a backup go, whether they can be restored or not.
type Reach struct {
	Revision int64     // the newest timeline has no value that was replaced up to here
	Earlier  time.Time // when the oldest of the other timelines began; zero if none has data
}

// ReachOf needs no private key.
func ReachOf(ctx context.Context, bucket objstore.Bucket) (Reach, error) {
	b, r := &Backup{bucket: bucket}, Reach{Revision: math.MaxInt64}
	if err := b.list(ctx); err != nil {
		return r, err
	}
	for _, t := range b.timelines {
		copies := slices.SortedFunc(slices.Values(slices.Concat(t.fulls, t.orphans)), fullCopy.compare)
		if len(copies)+len(t.log) == 0 {
			continue
		}
		oldest := fullCopy{position: math.MaxInt64}
		if len(copies) > 0 {
			oldest = copies[0]
		}
		if len(t.log) > 0 && int64(t.log[0].first) <= oldest.position {
			frames, err := b.frames(ctx, t.log[0].name)
			if err != nil {
				return r, err
			}
			first := frames[0] // its header has only the revision at its end
			oldest.time, oldest.revision = first.Time, first.Revision-int64(first.End.Position-first.After.Position)
		}
		if began := time.Unix(oldest.time, 0); t == b.newest() {
			r.Revision = oldest.revision
		} else if r.Earlier.IsZero() || began.Before(r.Earlier) {
			r.Earlier = began
		}
	}
	return r, nil
}
