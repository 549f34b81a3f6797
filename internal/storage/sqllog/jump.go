package sqllog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
)

// A revision jump raises a host's epoch, which normally supersedes the other hosts. But an
// instance that is cut off from the real primary jumps on a stale one, and so does one of a
// release that does not compare hosts. Following it would lose every write since the failover.
// A restore counts as a jump: the restored host may have been stopped and abandoned long ago.

// switches counts the raises of h's guard that no new epoch explains. Most are by markHost,
// but unknown outcomes raise the guard too, so this is only an indication.
func (h *hostState) switches() int64 { return h.head.Guard - h.head.Epoch }

func errDiverged(hosts ...*hostState) error {
	var names []string
	for _, h := range hosts {
		names = append(names, h.String())
	}
	return fmt.Errorf("database hosts %s accept writes and their data has diverged: stop every host except the real primary", strings.Join(names, " and "))
}

// withoutStrayJumps removes the hosts whose revision jump this log must not follow. It fails
// if it cannot tell whether to follow one.
func (c *comparison) withoutStrayJumps(ctx context.Context, hosts []*hostState) ([]*hostState, error) {
	var kept []*hostState
	for _, jumped := range hosts {
		var rivals []*hostState
		for _, h := range hosts {
			switch rival, err := c.isRival(ctx, h, jumped); {
			case err != nil:
				return nil, err
			case rival:
				rivals = append(rivals, h)
			}
		}
		if len(rivals) == 0 {
			kept = append(kept, jumped)
		} else if !slices.ContainsFunc(rivals, func(h *hostState) bool { return h.complete && h.switches() >= jumped.switches() }) {
			return nil, errDiverged(append(rivals, jumped)...)
		}
	}
	return kept, nil
}

// isRival reports whether h may be the real primary although jumped has a newer epoch.
func (c *comparison) isRival(ctx context.Context, h, jumped *hostState) (bool, error) {
	if h.head.Epoch >= jumped.head.Epoch || h.head.Epoch < c.seen.Epoch || h.head.Position == 0 {
		return false, nil
	}
	inUse := h.complete && h.host == c.current
	// A fallback to an old primary gives it the most switches, but not the most writes.
	wasUsedLonger := c.seen.Epoch == 0 && h.switches() > 0 && h.head.Position > jumped.head.Position
	if !inUse && !wasUsedLonger && h.switches() < jumped.switches() {
		return false, nil
	}
	if h.head.Position >= jumped.head.Position {
		return true, nil
	}
	// h may only lag. Unlike in hasBatch, a compacted batch is no proof: a jump compacts all.
	var l Lineage
	err := jumped.QueryRow(ctx, c.Lineage, h.head.Position).Scan(&l.Epoch, &l.Batch)
	return !bytes.HasPrefix(l.Batch, h.head.Batch), err
}

// warnOfJump logs, once, that the writable hosts h and best are in different epochs. It does
// not say which to stop, since this instance may be the one on the stale host.
func (c *comparison) warnOfJump(h, best *hostState) string {
	jumped := best
	if h.head.Epoch > best.head.Epoch {
		jumped = h
	}
	warning := fmt.Sprintf("not using database host %v: both it and %v accept writes, and %s has had a revision jump or a restore that the other lacks; "+
		"other instances may be writing to %s: stop every host except the real primary", h, best, jumped.host, h.host)
	if key := fmt.Sprint(h.host, " ", h.head.Epoch, " ", best.head.Epoch); !c.warned[key] {
		c.warned[key] = true
		c.logger.Error(warning)
	}
	return warning
}
