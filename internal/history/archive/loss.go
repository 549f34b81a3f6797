package archive

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// loss records that the history has given up more than noise before its time. Everything is in
// the blob's name.
type loss struct {
	until int64 // when that would have expired anyway, in Unix seconds
	disk  bool  // the disk was short of space; otherwise the history had reached its size
}

const lossFormat = "shortened-%x-%t"

func (l loss) name() string { return fmt.Sprintf(lossFormat, l.until, l.disk) }

func parseLoss(name string) (l loss, ok bool) {
	_, err := fmt.Sscanf(name, lossFormat, &l.until, &l.disk)
	return l, err == nil && l.name() == name
}

func (c contents) lossNames() (names []string) {
	for _, l := range c.losses {
		names = append(names, l.name())
	}
	return names
}

// markNames returns the names of all blobs other than segments and settings.
func (c contents) markNames() []string {
	return slices.Concat(c.gapNames(math.MaxInt64), c.lackNames(0), c.lossNames())
}

// noteLoss is called when contents of s are given up.
func (a *Archive) noteLoss(ctx context.Context, c contents, s segment, disk bool) {
	left := a.limits(c).retention - a.stamps[s].Age()
	if left <= 0 {
		return
	}
	if a.loss == (loss{}) {
		a.opt.Logger.WithField("disk-low", disk).Warn("the history lacks space, and gives up versions of quiet or deleted objects before its retention has passed")
	}
	a.loss = loss{max(a.loss.until, a.now().Add(left).Unix()), disk}
	a.saveLoss(ctx, c)
}

func (a *Archive) saveLoss(ctx context.Context, c contents) {
	if !slices.Contains(c.losses, a.loss) {
		bounded, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		_ = a.editor.Put(bounded, a.loss.name(), []byte("\n")) // reviewLoss tries again
	}
}

// reviewLoss sets a.loss to the last one that still matters, and returns the names of the others.
func (a *Archive) reviewLoss(ctx context.Context, c contents) (obsolete []string) {
	var latest loss
	for _, l := range append([]loss{a.loss}, c.losses...) {
		if left := time.Unix(l.until, 0).Sub(a.now()); left > 0 && left <= a.limits(c).retention && l.until > latest.until {
			latest = l
		}
	}
	if a.loss = latest; latest != (loss{}) {
		a.saveLoss(ctx, c)
	}
	for _, l := range c.losses {
		if l != latest {
			obsolete = append(obsolete, l.name())
		}
	}
	return obsolete
}
