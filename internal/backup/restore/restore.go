// Package restore puts a snapshot, or a state of a continuous backup, into a datastore. It prints
// nothing. The commands and the restore at startup check and open what they need, and then call Job.Run.
//
// The restore command reads its source twice: to verify it, and to write it once the user has agreed and the
// old data is copied. A node that joins its cluster by URL gets a single server's data, and founds a cluster
// unless another node answers with data.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Job is one restore.
type Job struct {
	To     driver.Offline
	Config driver.Config // with an initial cluster, the data becomes one of its nodes

	Replace, DryRun, WithoutAuth bool
	Founder                      bool // the node has --join, and is to start its cluster from this data
	Rehearsal                    bool // the data stays a stranger to the backups, so it can never take them over

	Backup    *continuous.Backup // that the data is to continue; may be nil
	Known     lineage.Catalog    // the backups of the source and of the server
	Writer    lineage.Writer     // of To
	Locations []objstore.Store   // of the server's backups, which get the record of the restore
	Notices   []notice.Notice    // for the server to report

	Replaced    int64 // the highest revision that the datastore has had; 0 if unknown
	Bump        int64 // the operator's addition to the revision
	BumpChosen  bool  // the operator has set Bump, perhaps to 0
	Exact       bool  // as with etcdutl: each node decides alone, and Bump is exact; unless chosen, it is 0 except for Kubernetes' data
	NewRevision int64 // that the first node of a cluster has got

	Result Result

	backedUp purge.List // set by FindPurges
}

// Result is what Run has decided and done. It is set before the copy, except for Seed and HistoryLost.
type Result struct {
	Revision int64
	Record   lineage.Record
	Seed     continuous.Seed // tells the next server where the data came from

	Repeated   bool  // the other nodes may have been restored already, at a lower revision
	Unreserved error // why the backup has no note of a cluster's revision, which a later restore may then repeat
	Unrecorded error // why a location lacks Record until the server stores it

	HistoryLost error // why the retained history does not continue

	Provisional bool // the cluster raises Revision again when it starts
}

// Source is an open backup.
type Source struct {
	snapshot.Source
	Address string
	Time    time.Time      // of the state; zero if unknown
	Origin  lineage.Record // zero if unknown
}

// Blank returns the source of a reset.
func Blank() Source { return Source{Source: blank{}} }

// IsBlank reports whether s is the source of a reset.
func (s Source) IsBlank() bool { return s.Source == blank{} }

// Notices returns the open notices of the source's data, except one that names this very state.
func (s Source) Notices(known lineage.Catalog) []notice.Notice {
	return slices.DeleteFunc(known.Notices(s.Origin.Series), func(n notice.Notice) bool {
		return n.Series == s.Origin.Series && n.Revision == s.State().Revision
	})
}

type blank struct{}

func (blank) State() mvcc.State                                           { return mvcc.State{Revision: inventory.EmptyRevision} }
func (blank) Records(context.Context, func(*eventlog.Record) error) error { return nil }
func (blank) Close() error                                                { return nil }

// FromLog returns the source for a state of the continuous backup at address.
func FromLog(state *continuous.Source, address string, known lineage.Catalog) Source {
	src := Source{Source: state, Address: address, Time: state.Time}
	for _, t := range known.Timelines {
		if t.Number == state.Timeline {
			src.Origin = known.Of(t.Series)
		}
	}
	return src
}

// FromFile returns the source for the snapshot at address. Only the name of a scheduled one tells its origin.
func FromFile(file snapshot.Source, address string, known lineage.Catalog) Source {
	name, _ := inventory.ParseFile(address)
	src := Source{Source: file, Address: address, Time: name.Time, Origin: known.Of(name.ID)}
	if !src.Origin.Exists() {
		src.Origin = lineage.Record{Series: name.ID, Data: name.ID, Lineage: name.ID}
	}
	return src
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
	old, err := j.sharedState(ctx, log)
	if old.InUse || errors.Is(err, datalog.ErrInUse) {
		return fmt.Errorf("%w, or crashed less than %v ago", datalog.ErrInUse, logstate.ReaderTerm)
	}
	return err
}

// withoutAuth is a source without users and roles. Its auth revision continues, so that JWTs of the
// old users are too old for new users of the same names.
type withoutAuth struct{ snapshot.Source }

func (r withoutAuth) State() mvcc.State {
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
	old, err := j.sharedState(ctx, log)
	if errors.Is(err, datalog.ErrInUse) { // the unreadable data may have users
		return true, nil
	}
	return old.InUse && old.Auth.Enabled(), err
}

// LoneTenant returns a tenant's name if the job replaces data that has other roles with the backup of
// that tenant. Such a backup has a role at auth revision 1, whereas adding a role raises that revision.
func (j *Job) LoneTenant(ctx context.Context, backup mvcc.State, log *logrus.Entry) (string, error) {
	roles := backup.Auth.Roles()
	if backup.Auth.Revision() != 1 || len(roles) != 1 {
		return "", nil
	}
	old, _ := j.oldState(ctx, log) // replaced data is often missing or damaged
	if slices.ContainsFunc(old.Auth.Roles(), func(role string) bool { return role != roles[0] }) {
		return roles[0], nil
	}
	return "", ctx.Err()
}

func (j *Job) oldState(ctx context.Context, log *logrus.Entry) (mvcc.State, error) {
	old, err := j.To.Source(ctx, driver.SourceOptions{Aside: snapshot.Aside{Beside: j.To.Directory()}, Logger: log})
	if err != nil {
		return mvcc.State{}, err
	}
	return old.State(), old.Close()
}

// sharedState is oldState for a shared database. Missing or damaged data is no error if it is known to have no server.
func (j *Job) sharedState(ctx context.Context, log *logrus.Entry) (mvcc.State, error) {
	old, err := j.oldState(ctx, log)
	if err == nil || errors.Is(err, driver.ErrIdle) {
		return old, nil
	}
	if empty, failed := j.To.Target(new(j.Config), false); failed == nil && empty.Check(ctx) == nil {
		return old, nil
	}
	return old, fmt.Errorf("cannot check whether servers use the database: %w. Try again, or restore into an empty database", err)
}
