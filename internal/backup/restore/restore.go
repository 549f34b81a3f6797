// Package restore has the steps that put a snapshot, or a state of a continuous backup, into a
// datastore. It prints nothing. A caller takes these steps, and reports or stops between them:
//
//	Identify ─▶ open the source ─▶ Raise (continuous only) ─▶ Sink ─▶ snapshot.Copy ─▶ Finish
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
)

// Job is one restore.
type Job struct {
	Backup *continuous.Backup // nil for a snapshot
	To     driver.Offline
	Config driver.Config // with an initial cluster, the data becomes one of its nodes

	Replace, DryRun, WithoutAuth bool

	Replaced snapshot.State  // the revisions of the data that is replaced; 0 if unknown
	Bump     int64           // is added to the revision; Raise increases it
	Seed     continuous.Seed // tells the next server where the data came from; set by the copy

	recorded *continuous.ClusterRestore // nil unless the restore is recorded in the backup
}

// IsNode reports whether the data is for a node of a new cluster.
func (j *Job) IsNode() bool { return j.Config.Cluster.InitialCluster != "" }

// SeveralNodes reports whether this is one of the restores that together form a cluster.
func (j *Job) SeveralNodes() bool {
	members, _ := j.Config.Cluster.Members() // Target checks them
	return len(members) > 1
}

// Target returns the writer of the datastore. An error means that the settings do not fit it.
func (j *Job) Target() (datalog.Target, error) { return j.To.Target(new(j.Config), j.Replace) }

// CheckUnused returns why the datastore cannot be written. Unlike Target's own check, it also
// returns datalog.ErrInUse for a shared database that is to be replaced.
func (j *Job) CheckUnused(ctx context.Context, log *logrus.Entry) error {
	target, err := j.Target()
	if err == nil {
		err = cmp.Or(target.Check(ctx), CheckWALDir(j.Config.Cluster.WALDir))
	}
	if err != nil || j.To.Directory() != "" {
		return err
	}
	old, err := j.oldState(ctx, log)
	if old.InUse {
		return fmt.Errorf("%w, or crashed less than %v ago", datalog.ErrInUse, sharedlog.ReaderTerm)
	}
	return err
}

// Identify names the restored data, which lets it take over the continuous backup of its origin.
// Without a Backup, only the name of a scheduled snapshot tells the origin.
func (j *Job) Identify(ctx context.Context, file string) (err error) {
	if j.Backup != nil {
		j.Config.ImportName, err = j.Backup.RestoredName(ctx)
		return err
	}
	s, _ := inventory.ParseFile(file)
	j.Config.ImportName = continuous.RestoredName(s.ID)
	return nil
}

// Raised says how the nodes of a cluster agree on their revision. It is zero for a single server.
type Raised struct {
	Repeated   bool  // the other nodes may have been restored already, at a lower revision
	Unrecorded error // why the backup has no note of the revision, which a later restore may then repeat
}

// ErrUnrecorded: neither a note in the backup nor the operator's own bump keeps the revisions unique.
var ErrUnrecorded = errors.New("the restore of a cluster must be recorded in the backup, so that no later one repeats its revisions")

// Raise sets the bump that takes src above all revisions that clients can have seen.
func (j *Job) Raise(ctx context.Context, src *continuous.Source) (r Raised, _ error) {
	revision := src.State().Revision
	if !j.SeveralNodes() {
		raised, err := j.Backup.RaisedRevision(ctx, j.Replaced.Revision, j.DryRun)
		j.Bump = max(j.Bump, raised-revision) // the sum would be days ahead of a bump by the time
		return r, err
	}
	common := []string{fmt.Sprint(src.Timeline, revision, j.WithoutAuth), j.Config.Cluster.InitialClusterToken}
	members, _ := j.Config.Cluster.Members() // Target checks them
	for _, m := range members {
		common = append(common, m.PeerURLs...)
	}
	slices.Sort(common)
	plan, err := j.Backup.PlanCluster(ctx, strings.Join(common, " "), j.Config.Name, j.Bump)
	if err != nil {
		return r, err
	}
	if !j.DryRun {
		if r.Unrecorded = plan.Begin(ctx); r.Unrecorded == nil {
			j.recorded = plan
		} else if j.Bump == 0 {
			return r, fmt.Errorf("%w: %w", ErrUnrecorded, r.Unrecorded)
		}
	}
	j.Bump, r.Repeated = plan.Revision-revision, plan.Repeated
	return r, nil
}

// Sink returns the sink for src, and the part of src that is to be copied into it.
func (j *Job) Sink(src snapshot.Source) (*datalog.Sink, snapshot.Source, error) {
	target, err := j.Target()
	if err != nil {
		return nil, nil, err
	}
	if state, ok := src.(*continuous.Source); !ok {
		j.Seed = continuous.SnapshotSeed(j.Config.ImportName, src.State().Revision)
	} else if !j.WithoutAuth {
		target = state.Seeding(target, j.Config.ImportName, &j.Seed)
	}
	if j.WithoutAuth {
		src = reset{src}
	}
	return datalog.NewSink(target, datalog.Options{BumpRevision: j.Bump}), src, nil
}

// Finish records a completed copy for other processes: in a single server's directory, or in a cluster's backup.
func (j *Job) Finish(ctx context.Context) error {
	if dir := j.To.Directory(); dir != "" && !j.IsNode() && j.Seed.Data != "" {
		_ = j.Seed.Save(dir) // otherwise the new timeline can be restored once it has a full copy
	}
	if j.recorded != nil {
		return j.recorded.Finish(ctx)
	}
	return nil
}

// reset is a source without users and roles. Its auth revision continues, so that JWTs of the
// old users are too old for new users of the same names.
type reset struct{ snapshot.Source }

func (r reset) State() snapshot.State {
	state := r.Source.State()
	state.Auth, _ = auth.Load(false, state.Auth.Revision(), nil, nil) // the source has checked the revision
	return state
}

// ExposesKeys reports whether the job removes the users of a shared database on which servers run.
// They would serve every key without a login at once.
func (j *Job) ExposesKeys(ctx context.Context, log *logrus.Entry) (bool, error) {
	if !j.Replace || !j.WithoutAuth || j.To.Directory() != "" {
		return false, nil
	}
	old, err := j.oldState(ctx, log)
	return old.InUse && old.Auth.Enabled(), err
}

// LoneTenant returns a tenant's name if the job replaces data that has other roles with the backup of
// that tenant. Such a backup has a role at auth revision 1, whereas adding a role raises that revision.
func (j *Job) LoneTenant(ctx context.Context, backup snapshot.State, log *logrus.Entry) (string, error) {
	roles := backup.Auth.Roles()
	if backup.Auth.Revision() != 1 || len(roles) != 1 {
		return "", nil
	}
	old, err := j.oldState(ctx, log)
	if slices.ContainsFunc(old.Auth.Roles(), func(role string) bool { return role != roles[0] }) {
		return roles[0], err
	}
	return "", err
}

func (j *Job) oldState(ctx context.Context, log *logrus.Entry) (snapshot.State, error) {
	old, err := j.To.Source(ctx, snapshot.Aside{Beside: j.To.Directory()}, log)
	if err != nil {
		return snapshot.State{InUse: errors.Is(err, datalog.ErrInUse)}, nil // replaced data is often missing or damaged
	}
	return old.State(), old.Close()
}
