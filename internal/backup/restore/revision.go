package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// ErrUnreserved: neither a note in the backup nor the operator's own bump keeps the revisions unique.
var ErrUnreserved = errors.New("the restore of a cluster must be recorded in the backup, so that no later one repeats its revisions")

// ErrBehind means that a node has had a revision above the one that all nodes of its cluster get.
const ErrBehind advice.Code = "new-revision-too-low"

// revisions are the facts that decide the revision of restored data.
type revisions struct {
	source    int64
	snapshots int64 // the highest of any snapshot
	replaced  int64
	byLog     int64 // exceeds all that can have followed the continuous backup; 0 without one
	byClock   int64 // tells two restores apart if the disk was lost between them; 0 if byLog does that
	bump      int64 // the operator's addition
	agreed    int64 // by the nodes of a cluster
	exact     bool  // the result must not depend on this node's past
	apart     bool  // the nodes of a cluster must get the same result from the snapshot alone
}

func (r revisions) seen() int64 { return max(r.source, r.snapshots, r.replaced) }

// next returns a revision above all that clients can have seen, unless the operator has chosen another.
func (r revisions) next() (int64, error) {
	bumped, err := bump.Add(r.source, r.bump)
	raised := max(bumped, r.byLog, max(r.source, r.snapshots)+r.byClock)
	if r.apart {
		r.agreed, err = bump.Add(r.source, bump.ForCluster(0))
	}
	switch {
	case r.exact:
		return max(bumped, r.byLog), err
	case r.agreed != 0 && r.agreed < r.seen():
		return 0, ErrBehind.Errorf("this node has reached revision %d", r.seen())
	case r.agreed != 0:
		return r.agreed, err
	case raised <= r.seen(): // only then, or the revision would run ahead of the clock
		return r.seen() + bump.Restore, err
	}
	return raised, err
}

// raise sets the revision of the result. For a cluster, it returns the note that reserves it in the backup.
func (j *Job) raise(ctx context.Context, from Source) (reserved *continuous.ClusterRestore, err error) {
	r := revisions{source: from.State().Revision, replaced: j.Replaced, bump: j.Bump, agreed: j.NewRevision, exact: j.Exact}
	state, isLog := from.Source.(*continuous.Source)
	if j.Exact && !j.BumpChosen && !isLog {
		isKubernetes, err := IsKubernetes(ctx, from)
		if err != nil {
			return nil, err
		}
		r.exact, r.apart = !isKubernetes, isKubernetes && j.SeveralNodes()
		j.Result.Provisional = r.apart
	}
	if highest, _ := j.Known.Inventory.Newest(); !r.exact {
		r.snapshots = highest.Revision
	}
	switch {
	case isLog && j.SeveralNodes():
		r.byLog, reserved, err = j.reserve(ctx, state)
	case j.Backup != nil:
		r.byLog, err = j.Backup.RaisedRevision(ctx, r.seen(), j.DryRun || j.Rehearsal)
	}
	if err != nil {
		return nil, err
	}
	if j.Result.Unreserved != nil && j.Exact && j.Bump == 0 {
		return nil, fmt.Errorf("%w: %w", ErrUnreserved, j.Result.Unreserved)
	}
	if !isLog || j.Result.Unreserved != nil {
		r.byClock = bump.ByClock()
	}
	j.Result.Revision, err = r.next()
	return reserved, err
}

// reserve returns the revision on which the nodes of a cluster agree through the backup.
func (j *Job) reserve(ctx context.Context, src *continuous.Source) (int64, *continuous.ClusterRestore, error) {
	common := []string{fmt.Sprint(src.Timeline, src.State().Revision, j.WithoutAuth), j.Config.Cluster.InitialClusterToken}
	members, _ := j.Config.Cluster.Members() // Target checks them
	for _, m := range members {
		common = append(common, m.PeerURLs...)
	}
	slices.Sort(common)
	plan, err := j.Backup.PlanCluster(ctx, strings.Join(common, " "), j.Config.Name, j.Bump)
	if err != nil {
		return 0, nil, err
	}
	j.Result.Repeated = plan.Repeated
	if !j.DryRun {
		j.Result.Unreserved = plan.Begin(ctx)
		if j.Result.Unreserved == nil {
			return plan.Revision, plan, nil
		}
	}
	return plan.Revision, nil, nil
}

// withPendingRaise adds bump.Key, which the cluster's first leader removes by raising the revision once more. Nodes that restore
// apart cannot use the clock, so without that, a second restore of the snapshot would repeat the revisions of the first.
func withPendingRaise(src snapshot.Source) snapshot.Source {
	at := src.State().Revision + 1
	revision := eventlog.Revision{Main: at}
	put := eventlog.Record{Kind: eventlog.KindPut, Revision: revision, Key: []byte(bump.Key), CreateRevision: at, Version: 1}
	return extended{src, []eventlog.Record{put}}
}
