package sqllog

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// checkInUse refuses to start on best, or to switch to it, while more instances use another
// writable host. Instances that start after a failover raise no guard, so until their first
// write only their reports distinguish the new primary from the old one. A report may have
// outlived its instance, or have been replicated before a promotion, so it justifies a refusal
// but neither a choice nor advice.
func (c *comparison) checkInUse(ctx context.Context, best *hostState, primaries []*hostState) error {
	if c.Replicas || c.instancesSQL == "" || best.host == c.current || best.Peers != 0 {
		return nil
	}
	for _, h := range primaries {
		if h == best || h.Peers != 0 || h.head.Epoch == 0 || h.head.Epoch != best.head.Epoch ||
			h.head.Guard < best.head.Guard || c.seen.Epoch != 0 && !h.complete {
			continue
		}
		var there, here int
		if err := h.QueryRow(ctx, c.instancesSQL, sharedlog.ReaderTerm.Seconds()).Scan(&there); err != nil {
			return err
		}
		if err := best.QueryRow(ctx, c.instancesSQL, sharedlog.ReaderTerm.Seconds()).Scan(&here); err != nil {
			return err
		}
		if there > here {
			return fmt.Errorf("database hosts %v and %v both accept writes, and it is unclear which one instances are using "+
				"(%s has more recent reports from them, but may have inherited those): stop every host except the real primary", best, h, h.host)
		}
	}
	return nil
}

// separateWarning returns a warning if two writable hosts with equal data are separate databases,
// or "". Nodes of one cluster, and two addresses of one server, also share the instances' reports.
// The longer term on the second host allows for replication lag.
func (c *comparison) separateWarning(ctx context.Context, h, best *hostState) string {
	if c.instancesSQL == "" || best.Unwritable != nil {
		return ""
	}
	for _, pair := range [][2]*hostState{{best, h}, {h, best}} {
		used, other := pair[0], pair[1]
		var here, there int
		if used.QueryRow(ctx, c.instancesSQL, (sharedlog.ReaderTerm*2/3).Seconds()).Scan(&here) == nil && here > 0 &&
			other.QueryRow(ctx, c.instancesSQL, sharedlog.ReaderTerm.Seconds()).Scan(&there) == nil && there == 0 {
			return fmt.Sprintf("database hosts %s and %s both accept writes, but instances are using %[1]s, and their reports do not reach %[2]s: "+
				"stop every host except the real primary", used.host, other.host)
		}
	}
	return ""
}
