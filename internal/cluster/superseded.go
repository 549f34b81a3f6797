package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/store"
)

// A node stops if it learns soon after its start that its cluster was recovered elsewhere while it was off. It learns that
// from its backup locations, or from the recovered cluster. A cluster that served at the time of the recovery continues.

const (
	// superseded begins the content of layout.Claimed in this case.
	superseded = "this node does not serve, because its cluster was recovered while it was off"

	// wakingTime is how long after its start a node stops for a recovery. Later, clients depend on it.
	wakingTime = 10 * time.Minute

	// shortestOutage is the least time that a recovery waits for a sign of life.
	shortestOutage = 15 * time.Second

	// backupPatience is how long a backup location can hold up a start.
	backupPatience = 3 * time.Second
)

// outage lasts from the last write that a node had at its start until that start.
type outage struct {
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Revision int64     `json:"revision"`
}

// covers reports whether a recovery has happened meanwhile, without this node's data. It is false in doubt: a write's time has
// whole seconds.
func (o outage) covers(r *clusterspec.Recovery) bool {
	if r == nil || o.From.IsZero() {
		return false
	}
	return r.Time.After(o.From.Add(time.Second)) && r.Time.Before(o.To) && o.Revision < r.To
}

// outage uses the present clock, which may have been set since the start.
func (r *rivals) outage() outage {
	o := r.slept
	if !r.started.IsZero() {
		o.To = time.Now().Round(0).Add(-time.Since(r.started))
	}
	return o
}

// FindRecoveries returns the recoveries of this data that the backup locations know of. With an error, it may know only some.
type FindRecoveries func(context.Context) ([]clusterspec.Side, error)

// CheckRecoveries follows the loading of data, and precedes Serve. It fails if the cluster was recovered elsewhere meanwhile.
func (n *Node) CheckRecoveries(ctx context.Context, data *store.Store, find FindRecoveries) error {
	r := n.rivals
	if !n.set.known || n.set.ForceNewCluster || !n.set.automatic {
		return nil
	}
	r.slept.From, r.started, r.unread = data.LastWrite(), time.Now(), find
	r.slept.Revision, _ = data.Revision()
	if r.started.Sub(r.slept.From).Abs() < shortestOutage { // a restart need not wait for a bucket
		return nil
	}
	startup.Wait(ctx, "checking the backups for a recovery of its cluster")
	return r.checkRecoveries(ctx)
}

// watchRecoveries repeats the check for a bucket that is away, and for a recovered cluster that has yet to call.
func (r *rivals) watchRecoveries(ctx context.Context) error {
	for time.Since(r.started) < wakingTime {
		if err := r.checkRecoveries(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		if !jobs.Sleep(ctx, time.Second) {
			break
		}
	}
	return nil
}

func (r *rivals) checkRecoveries(ctx context.Context) error {
	if r.unread != nil && time.Since(r.read) > rivalPause {
		reading, cancel := context.WithTimeout(ctx, backupPatience)
		defer cancel()
		found, err := r.unread(reading)
		if r.inBackups, r.read = found, time.Now(); err == nil {
			r.unread = nil
		}
	}
	known := slices.Clone(r.inBackups)
	if rival, _ := r.current(); rival != nil {
		known = append(known, rival.side())
	}
	for _, side := range known {
		if r.outage().covers(side.Recovery) && side.Recovery.Time.After(r.settled) {
			return r.yield(ctx, side)
		}
	}
	return nil
}

// yield stops this node for a recovery during its outage, unless a member has served through that. The operator decides about
// each recovery only once.
func (r *rivals) yield(ctx context.Context, to clusterspec.Side) error {
	n, at := r.node, to.Recovery.Time
	r.settled = at
	seat := memberfile.Load(n.dir)
	if !seat.Yielded.Before(at) || !to.Recovery.Follows(memberfile.LoadRecovery(n.dir)) {
		return nil
	}
	own := n.profile()
	wasAwake := func(p profile) bool {
		return p.serves() && hasMember(p.Members, own.ID) && !p.Outage.covers(to.Recovery)
	}
	if slices.ContainsFunc(sight(ctx, n, addresses(seat.PeerURLs), profile{}).of(own).nodes(), wasAwake) {
		return nil
	}
	if ctx.Err() != nil { // a member may not have been asked
		return ctx.Err()
	}
	what := fmt.Sprintf(superseded+": %s did so at %s, from revision %d",
		printable.Line(to.Name), at.UTC().Format(time.RFC3339), to.Recovery.From)
	stopped := r.giveWay(what)
	return errors.Join(stopped, memberfile.Yield(n.dir, at))
}
