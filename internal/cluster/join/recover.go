package join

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
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

const forceSetting = "force-new-cluster"

func (p *Plan) recovers() bool { return p.Job == JobForce || p.Job == JobRestore || p.Job == JobResume }

// planRequest follows the step that stops the service. The server continues alone only while this command holds the request.
func (p *Plan) planRequest() {
	stop := &p.Steps[len(p.Steps)-1]
	stopService := stop.Do
	stop.Do = func(ctx context.Context) (err error) {
		if err := stopService(ctx); err != nil {
			return err
		}
		if !p.recovers() {
			return memberfile.DropRequest(p.DataDir)
		}
		if err := restore.MakeDirectory(p.DataDir, p.User); err != nil {
			return err
		}
		p.request, err = memberfile.NewRequest(p.DataDir)
		return err
	}
}

// runRecovery is Run for a job that continues alone.
func (p *Plan) runRecovery(ctx context.Context, announce func(string)) error {
	if time.Since(p.asked) > lifeMemory {
		if err := p.checkLife(ctx); err != nil {
			return err
		}
	}
	err := switchover.RunSteps(ctx, p.Steps, announce)
	taken := p.request != nil && p.request.End()
	if err == nil {
		return nil
	}
	if taken {
		return advice.Hint(err, "\nThe node had already begun to continue alone: see keelson status, "+
			"and docs/cluster-recovery.md#undo-a-recovery.")
	}
	if p.Job == JobForce && p.Running { // as the member that it was
		err = errors.Join(err, p.Systemctl(context.WithoutCancel(ctx), "start --no-block keelson"))
	}
	return advice.Hint(err, "\nThe cluster was not recovered, and this node will not recover it by itself.")
}

func (p *Plan) planForce(ctx context.Context) {
	others := p.members(func(m clusterspec.Member) bool { return !p.isOwn(m) })
	p.add("remove "+labels(others)+" from the cluster, raise the revision, and start keelson alone", func(ctx context.Context) error {
		err := p.start(ctx)
		if err != nil && ctx.Err() == nil {
			return advice.Hint(err, "\nThis command handles that flag and its files. Run it on only one survivor at a time.")
		}
		return err
	})
	p.Notes = append(p.Notes, fmt.Sprintf("This node's data ends at revision %d. Its last write was %s ago, at %s.",
		p.Sides[0].Revision, units.Span(time.Since(p.Written).Abs()), p.Written.UTC().Format(time.RFC3339)))
	p.Notes = append(p.Notes, "No answer came from "+labels(p.members(p.isAbsent))+". Writes that only those nodes have are lost.",
		"If they are merely unreachable from here, they may still be serving, and this would split the cluster.")
	p.noteLaterBackup(ctx)
}

func (p *Plan) planRestore(ctx context.Context) error {
	command := func(mode string) []string {
		return slices.Concat([]string{"keelson", "restore", mode, "--join=" + p.OwnURL}, p.RestoreArgs)
	}
	out, err := p.Exec(ctx, command("--dry-run")...)
	if err != nil {
		return fmt.Errorf("this machine has no data, and cannot restore a backup: %w\n"+
			"Put the cluster's %s back, or name the backup with --from", err, filepath.Dir(p.ConfigFile))
	}
	backup, _, _ := strings.Cut(out, "\n\n")
	p.add("restore this backup, and raise the revision:\n"+backup, func(ctx context.Context) error {
		return p.ExecAll(ctx, command("--yes"))
	})
	p.Notes = append(p.Notes, "Writes after that state are lost. If any node still has its data, run this command there instead.")
	return p.checkFirstRecovery(ctx)
}

// checkFirstRecovery finds a machine that has just restored the backup. No other address leads to it.
func (p *Plan) checkFirstRecovery(ctx context.Context) error {
	c, own, _ := p.Catalog(ctx) // the restore has reported any error
	for _, r := range c.Records {
		if r.Began == lineage.Restored && time.Since(r.Since).Abs() < time.Hour && !r.Writer.SameMachine(own) {
			return ErrSurvivor.Errorf("%s has restored this backup within the last hour: run keelson join --rejoin with its address. "+
				"If that machine is lost too, or was a drill, run keelson restore, and then this command", printable.Line(r.Writer.Host))
		}
	}
	return nil
}

// readOwnRevision completes what the Raft log says about the data of a stopped service.
func (p *Plan) readOwnRevision(ctx context.Context) {
	compared := p.Recover || p.Rejoin || p.Foreign || len(p.members(p.isOwn)) == 0
	if !compared || !p.hasData || p.Running || p.Split != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	revision, _ := p.Revision(ctx) // the plan then leaves it out
	p.Sides[0].Revision = max(p.Sides[0].Revision, revision)
}

// noteLaterBackup compares a survivor with its backups.
func (p *Plan) noteLaterBackup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	missing, _ := objstore.Await(ctx, func() (int64, error) { // checkLife reports storage that fails
		c, own, err := p.Catalog(ctx)
		data := c.Own(own)
		timeline, _ := c.TimelineOf(data)
		return max(c.Reached(data.Series), timeline.Revision) - p.Sides[0].Revision, err
	})
	switch {
	case missing <= 0 || p.Sides[0].Revision == 0:
	case missing >= bump.Survivor:
		p.Notes = append(p.Notes, "The backup has the writes of another recovery, which this node lacks. They stay in the backup.")
	default:
		p.Notes = append(p.Notes, fmt.Sprintf("The backup is AHEAD of this node by %s. "+
			"To continue from it instead, stop keelson, run keelson restore, and then this command.", english.Plural(int(missing), "revision", "")))
	}
}
