package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/settings/generated"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/durable"
)

func (j *Join) add(text string, do func(context.Context) error) {
	j.Steps = append(j.Steps, Step{text, do})
}

func (j *Join) planSteps(ctx context.Context, gone []clusterspec.Member, settings [][2]string) error {
	for _, m := range gone {
		j.add("remove the member "+label(m), func(ctx context.Context) error { return j.peers.Remove(ctx, j.Leader, m.ID) })
	}
	keepsData := j.Job == JobKeep || j.Job == JobFound && !j.grows()
	takesSeat := j.Job != JobAdd && j.hasMoved() && !j.seated
	if j.Node.ForceNewCluster {
		j.add("turn off "+forceSetting, func(context.Context) error { return j.generate([][2]string{{forceSetting, ""}}) })
	}
	if keepsData && j.Running && len(settings) == 0 && !takesSeat {
		if !j.Serving && !j.Waiting {
			return j.awaitNode(ctx, time.Now()) // it is catching up
		}
		return nil
	}
	if err := j.checkPeerPort(ctx); err != nil {
		return err
	}
	j.add("stop keelson, if it runs", func(ctx context.Context) error { return j.systemctl(ctx, "stop keelson") })
	j.planRequest()
	if len(settings) > 0 {
		text := "update " + generated.Path(j.ConfigFile) + ":"
		for _, setting := range settings {
			text += "\n" + setting[0] + ": " + setting[1]
		}
		j.add(text, func(context.Context) error { return j.generate(settings) })
	}
	if takesSeat {
		j.add("record that "+label(j.Own)+" has moved to this machine", func(context.Context) error { return memberfile.Take(j.DataDir, nil) })
	}
	if claimed := filepath.Join(j.DataDir, layout.Claimed); j.Job != JobAdd && exists(claimed) {
		if !j.Recover {
			return ErrOwnData.Errorf("this node has given way to another cluster. To keep its data, stop the other nodes, and add --recover. %s",
				rejoinHint)
		}
		j.add("let this node serve, although it has given way to another cluster", func(context.Context) error { return remove(claimed) })
	}
	if removed := filepath.Join(j.DataDir, layout.Removed); j.Job == JobKeep && j.Recover && exists(removed) {
		j.add("let this node serve, although it was removed", func(context.Context) error { return remove(removed) })
	}
	switch j.Job {
	case JobAdd:
		j.planSnapshotDir(settings)
		return j.planAdd()
	case JobFound:
		j.planFound()
		return nil
	case JobForce:
		j.planForce(ctx)
		return nil
	case JobRestore:
		if err := j.planRestore(ctx); err != nil {
			return err
		}
	case JobResume:
		j.add("start the cluster again from the data in "+j.DataDir, func(context.Context) error { return memberfile.Appoint(j.DataDir) })
	case JobKeep:
		if j.hasMoved() {
			j.Notes = append(j.Notes, "Kubernetes' own certificates and manifests may name the old address: this command leaves them alone.")
		}
	}
	j.add("enable keelson, and start it at "+j.OwnURL, j.start)
	return nil
}

// planOwnFile protects from a template the settings that an earlier release's migration has put into the operator's file.
func (j *Join) planOwnFile() {
	if stored, err := generated.Read(j.ConfigFile); err != nil || stored["token-file"].Value != "" {
		return
	}
	var settings [][2]string
	for _, key := range []string{"listen-peer-urls", "join", "cluster-size", "token-file"} {
		settings = append(settings, [2]string{key, j.Setting(key)})
	}
	text := "copy the cluster's settings to " + generated.Path(j.ConfigFile)
	j.Steps = slices.Insert(j.Steps, 0, Step{text, func(context.Context) error { return j.generate(settings) }})
}

// checkPeerPort finds another program on the port, such as etcd.
func (j *Join) checkPeerPort(ctx context.Context) error {
	if j.Running || j.Node.TokenFile != "" && j.systemctl(ctx, "is-active keelson") == nil {
		return nil
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", strings.TrimPrefix(j.OwnURL, "https://"))
	if err != nil {
		return ErrNoAddress.Errorf("keelson cannot use its peer port: %w", err)
	}
	return l.Close()
}

func (j *Join) planAdd() error {
	if j.hasData {
		if err := durable.CheckRoom(j.DataDir, restore.KeptBytes(j.DataDir), 0); err != nil {
			return fmt.Errorf("cannot keep a copy of this machine's data: %w", err)
		}
		kept := restore.KeptName(j.DataDir, 0, "")
		j.add("set this machine's data aside as "+kept, func(context.Context) error {
			restore.RemoveUnfinished(j.DataDir)
			if err := restore.KeepFiles(kept); err != nil {
				return err
			}
			return restore.Empty(j.DataDir)
		})
		j.Notes = append(j.Notes,
			"The old data may have writes that the cluster lacks, and has all Secrets: delete it only when you miss nothing."+j.writes())
		if here, there := j.Sides[0], j.Sides[1]; there.Revision > 0 && (here.Revision > there.Revision || here.Left(there)) {
			j.Notes = append(j.Notes, "The revision goes back, so restart k3s or kube-apiserver on this machine afterwards.")
		}
	}
	text := "enable keelson, and join " + labels(j.members(j.isUp)) + " at " + j.OwnURL
	if former := j.members(j.isHere); len(former) > 0 {
		text += ", in place of " + labels(former)
	}
	j.add(text, func(ctx context.Context) error {
		if len(j.Node.ListenPeerURLs)+len(j.Node.InitialAdvertisePeerURLs) == 0 {
			return j.start(ctx)
		}
		// With such settings, the server takes a node beyond the size for a rehearsal.
		if err := j.generate([][2]string{{"cluster-size", "0"}}); err != nil {
			return err
		}
		failure := j.start(ctx)
		return errors.Join(failure, j.generate([][2]string{{"cluster-size", strconv.Itoa(j.size(JobAdd, j.Node.ClusterSize))}}))
	})
	if j.Settings == nil {
		j.Notes = append(j.Notes, "The cluster does not tell its settings: give this node the same backup settings and limits yourself.")
	}
	return nil
}

// planSnapshotDir creates the cluster's own folder, which a migration has put below k3s's directory on the other machines.
func (j *Join) planSnapshotDir(settings [][2]string) {
	dir := cmp.Or((&carried{Settings: settings}).value("snapshot-dir"), j.Setting("snapshot-dir"))
	if j.lacksSnapshotDir(dir) {
		j.add("create "+dir, func(ctx context.Context) error { return j.makeDirectory(ctx, dir) })
	}
}

func (m *Machine) lacksSnapshotDir(dir string) bool {
	return filepath.IsAbs(dir) && strings.HasPrefix(filepath.Base(dir), snapshotFolder) && !exists(m.Root+dir)
}

func (j *Join) start(ctx context.Context) error {
	if err := restore.MakeDirectory(j.DataDir, j.User); err != nil {
		return err
	}
	if err := j.grantFiles(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := j.systemctl(ctx, "enable --now --no-block keelson"); err != nil {
		return err
	}
	return j.awaitNode(ctx, began)
}

// awaitNode returns once the node serves, or if it has to wait for others, once it answers them.
func (j *Join) awaitNode(ctx context.Context, began time.Time) error {
	var failure error
	err := j.await(ctx, "keelson", func() error {
		note := startup.Read(j.socket())
		if note.Failed.After(began) {
			failure = fmt.Errorf("keelson cannot start: %s", note.Failure)
			return nil
		}
		if running, serving := j.peers.State(ctx, j.OwnURL); serving || running && j.Waiting {
			return nil
		}
		return errors.New(cmp.Or(note.Waiting, "it does not serve yet: see keelson status"))
	})
	return cmp.Or(failure, err)
}

// grantFiles gives the service what root has copied or written.
func (j *Join) grantFiles(ctx context.Context) error {
	paths := []string{j.tokenFile()}
	if exists(j.DataDir) {
		paths = append(paths, j.DataDir)
	}
	if err := os.Chmod(j.tokenFile(), 0o600); err != nil {
		return err
	}
	return j.exec(ctx, append([]string{"chown", "-RH", j.User + ":"}, paths...))
}
