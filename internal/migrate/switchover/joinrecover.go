package switchover

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/generated"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/printable"
)

const forceSetting = "force-new-cluster"

func (j *Join) planForce(ctx context.Context) {
	others := j.members(func(m clusterspec.Member) bool { return !j.isOwn(m) })
	j.add("remove "+labels(others)+" from the cluster, raise the revision, and start keelson alone", func(ctx context.Context) error {
		if err := remove(filepath.Join(j.DataDir, layout.ForceUsed)); err != nil {
			return err
		}
		if err := j.generate([][2]string{{forceSetting, "true"}}); err != nil {
			return err
		}
		if err := j.start(ctx); err != nil {
			return advice.Hint(err, "\nThis command handles that flag and its files. Run it on only one survivor at a time.")
		}
		return j.disarmForce()
	})
	j.Notes = append(j.Notes, "No answer came from "+labels(j.members(j.isAbsent))+". Writes that only those nodes have are lost.",
		"If they are merely unreachable from here, they may still be serving, and this would split the cluster.")
	j.noteLaterBackup(ctx)
}

func (j *Join) disarmForce() error { return generated.Remove(j.ConfigFile, forceSetting) }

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

// noteLaterBackup compares a running survivor with its backups. Otherwise keelson status does so afterwards.
func (j *Join) noteLaterBackup(ctx context.Context) {
	if !j.Running {
		return
	}
	_ = j.connect(ctx, nil, func(ctx context.Context, s store) error {
		status, err := s.Status(ctx, j.socket())
		if err != nil {
			return err
		}
		c, own, err := j.Catalog(ctx)
		data := c.Own(own)
		timeline, _ := c.TimelineOf(data)
		if missing := max(c.Reached(data.Series), timeline.Revision) - status.Header.Revision; missing > 0 {
			j.Notes = append(j.Notes, fmt.Sprintf("The backup is AHEAD of this node by %s. "+
				"To continue from it instead, stop keelson, run keelson restore, and then this command.", english.Plural(int(missing), "revision", "")))
		}
		return err
	})
}
