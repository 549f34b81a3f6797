package switchover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/format/bump"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/printable"
)

const forceSetting = "force-new-cluster"

func (j *Join) recovers() bool { return j.Job == JobForce || j.Job == JobRestore || j.Job == JobResume }

// planRequest follows the step that stops the service. The server continues alone only while this command holds the request.
func (j *Join) planRequest() {
	stop := &j.Steps[len(j.Steps)-1]
	stopService := stop.do
	stop.do = func(ctx context.Context) (err error) {
		if err := stopService(ctx); err != nil {
			return err
		}
		if !j.recovers() {
			return memberfile.DropRequest(j.DataDir)
		}
		if err := restore.MakeDirectory(j.DataDir, j.User); err != nil {
			return err
		}
		j.request, err = memberfile.NewRequest(j.DataDir)
		return err
	}
}

// runRecovery is Run for a job that continues alone.
func (j *Join) runRecovery(ctx context.Context, announce func(string)) error {
	if time.Since(j.asked) > lifeMemory {
		if err := j.checkLife(ctx); err != nil {
			return err
		}
	}
	err := runSteps(ctx, j.Steps, announce)
	taken := j.request != nil && j.request.End()
	if err == nil {
		return nil
	}
	if taken {
		return advice.Hint(err, "\nThe node had already begun to continue alone: see keelson status, "+
			"and docs/cluster-recovery.md#undo-a-recovery.")
	}
	if j.Job == JobForce && j.Running { // as the member that it was
		err = errors.Join(err, j.systemctl(context.WithoutCancel(ctx), "start --no-block keelson"))
	}
	return advice.Hint(err, "\nThe cluster was not recovered, and this node will not recover it by itself.")
}

func (j *Join) planForce(ctx context.Context) {
	others := j.members(func(m clusterspec.Member) bool { return !j.isOwn(m) })
	j.add("remove "+labels(others)+" from the cluster, raise the revision, and start keelson alone", func(ctx context.Context) error {
		err := j.start(ctx)
		if err != nil && ctx.Err() == nil {
			return advice.Hint(err, "\nThis command handles that flag and its files. Run it on only one survivor at a time.")
		}
		return err
	})
	if revision := j.Sides[0].Revision; revision > 0 {
		j.Notes = append(j.Notes, fmt.Sprintf("This node's data ends at revision %d.", revision))
	}
	j.Notes = append(j.Notes, "No answer came from "+labels(j.members(j.isAbsent))+". Writes that only those nodes have are lost.",
		"If they are merely unreachable from here, they may still be serving, and this would split the cluster.")
	j.noteLaterBackup(ctx)
}

func (j *Join) planRestore(ctx context.Context) error {
	command := func(mode string) []string {
		return slices.Concat([]string{"keelson", "restore", mode, "--join=" + j.OwnURL}, j.RestoreArgs)
	}
	out, err := j.Exec(ctx, command("--dry-run")...)
	if err != nil {
		return fmt.Errorf("this machine has no data, and cannot restore a backup: %w\n"+
			"Put the cluster's %s back, or name the backup with --from", err, filepath.Dir(j.ConfigFile))
	}
	backup, _, _ := strings.Cut(out, "\n\n")
	j.add("restore this backup, and raise the revision:\n"+backup, func(ctx context.Context) error { return j.exec(ctx, command("--yes")) })
	j.Notes = append(j.Notes, "Writes after that state are lost. If any node still has its data, run this command there instead.")
	return j.checkFirstRecovery(ctx)
}

// checkFirstRecovery finds a machine that has just restored the backup. No other address leads to it.
func (j *Join) checkFirstRecovery(ctx context.Context) error {
	c, own, _ := j.Catalog(ctx) // the restore has reported any error
	for _, r := range c.Records {
		if r.Began == lineage.Restored && time.Since(r.Since).Abs() < time.Hour && !r.Writer.SameMachine(own) {
			return ErrSurvivor.Errorf("%s has restored this backup within the last hour: run keelson join --rejoin with its address. "+
				"If that machine is lost too, or was a drill, run keelson restore, and then this command", printable.Line(r.Writer.Host))
		}
	}
	return nil
}

// readOwnRevision completes what the Raft log says about the data of a stopped service.
func (j *Join) readOwnRevision(ctx context.Context) {
	compared := j.Recover || j.Rejoin || j.Foreign || len(j.members(j.isOwn)) == 0
	if !compared || !j.hasData || j.Running || j.Split != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	revision, _ := j.Revision(ctx) // the plan then leaves it out
	j.Sides[0].Revision = max(j.Sides[0].Revision, revision)
}

// noteLaterBackup compares a survivor with its backups.
func (j *Join) noteLaterBackup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	missing, _ := objstore.Await(ctx, func() (int64, error) { // checkLife reports storage that fails
		c, own, err := j.Catalog(ctx)
		data := c.Own(own)
		timeline, _ := c.TimelineOf(data)
		return max(c.Reached(data.Series), timeline.Revision) - j.Sides[0].Revision, err
	})
	switch {
	case missing <= 0 || j.Sides[0].Revision == 0:
	case missing >= bump.Survivor:
		j.Notes = append(j.Notes, "The backup has the writes of another recovery, which this node lacks. They stay in the backup.")
	default:
		j.Notes = append(j.Notes, fmt.Sprintf("The backup is AHEAD of this node by %s. "+
			"To continue from it instead, stop keelson, run keelson restore, and then this command.", english.Plural(int(missing), "revision", "")))
	}
}
