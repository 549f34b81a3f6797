package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

func (p *Plan) add(text string, do func(context.Context) error) {
	p.Steps = append(p.Steps, switchover.Step{Text: text, Do: do})
}

// generate merges keys and values into the generated settings. An empty value unsets its key.
func (p *Plan) generate(settings [][2]string) error { return generated.Set(p.ConfigFile, settings) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// remove is durable and idempotent.
func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

// planSteps lists the steps: first those that all jobs share, then those of the job.
func (p *Plan) planSteps(ctx context.Context, gone []clusterspec.Member, settings [][2]string) error {
	p.planList()
	for _, m := range gone {
		p.add("remove the member "+label(m), func(ctx context.Context) error { return p.removeMember(ctx, m.ID) })
	}
	if p.Node.ForceNewCluster {
		p.add("turn off "+forceSetting, func(context.Context) error { return p.generate([][2]string{{forceSetting, ""}}) })
	}
	if p.keepsRunning(settings) {
		p.planSettings(settings)
		if !p.Serving && !p.Waiting {
			return p.awaitNode(ctx, time.Now()) // it is catching up
		}
		return nil
	}
	if err := p.planReconfiguration(ctx, settings); err != nil {
		return err
	}
	if p.Job == JobAdd {
		p.planSnapshotDir(settings)
		return p.planAdd()
	}
	if err := p.planOwnData(); err != nil {
		return err
	}
	return p.planStart(ctx)
}

// keepsRunning reports whether the server runs, and needs no restart. One that serves reads its settings at its next start.
func (p *Plan) keepsRunning(settings [][2]string) bool {
	keepsData := p.Job == JobKeep || p.Job == JobFound && !p.grows()
	isInPlace := p.Serving && !p.hasMoved()
	return keepsData && p.Running && (len(settings) == 0 || isInPlace) && !p.needsSeat()
}

func (p *Plan) needsSeat() bool { return p.hasMoved() && !p.seated }

// planReconfiguration stops the server, and changes its settings.
func (p *Plan) planReconfiguration(ctx context.Context, settings [][2]string) error {
	if err := p.checkPeerPort(ctx); err != nil {
		return err
	}
	p.add("stop keelson, if it runs", func(ctx context.Context) error { return p.Systemctl(ctx, "stop keelson") })
	p.planRequest()
	p.planSettings(settings)
	return p.planAccess(ctx, settings)
}

func (p *Plan) planSettings(settings [][2]string) {
	if len(settings) > 0 {
		text := "update " + generated.Path(p.ConfigFile) + ":"
		for _, setting := range settings {
			text += "\n" + setting[0] + ": " + setting[1]
		}
		p.add(text, func(context.Context) error { return p.generate(settings) })
	}
}

// planOwnData removes what keeps this machine from serving its own data.
func (p *Plan) planOwnData() error {
	if p.needsSeat() {
		p.add("record that "+label(p.Own)+" has moved to this machine", func(context.Context) error {
			return memberfile.Take(p.Host, p.DataDir, nil, roster.Roster{})
		})
	}
	if claimed := filepath.Join(p.DataDir, layout.Claimed); exists(claimed) {
		if !p.Recover {
			return ErrOwnData.Errorf("this node has given way to another cluster. To keep its data, stop the other nodes, and add --recover. %s",
				rejoinHint)
		}
		p.add("let this node serve, although it has given way to another cluster", func(context.Context) error { return remove(claimed) })
	}
	return nil
}

// planStart has the steps of each job that does not add a node.
func (p *Plan) planStart(ctx context.Context) error {
	switch p.Job {
	case JobFound:
		p.planFound()
		return nil
	case JobForce:
		p.planForce(ctx)
		return nil
	case JobRestore:
		if err := p.planRestore(ctx); err != nil {
			return err
		}
	case JobResume:
		p.add("start the cluster again from the data in "+p.DataDir, func(context.Context) error { return memberfile.Appoint(p.DataDir) })
	case JobKeep:
		if removed := filepath.Join(p.DataDir, layout.Removed); p.Recover && exists(removed) {
			p.add("let this node serve, although it was removed", func(context.Context) error { return remove(removed) })
		}
		if p.hasMoved() {
			p.Notes = append(p.Notes, "Kubernetes' own certificates and manifests may name the old address: this command leaves them alone.")
		}
	}
	p.add("enable keelson, and start it at "+p.OwnURL, p.start)
	return nil
}

// checkPeerPort finds another program on the port, such as etcd.
func (p *Plan) checkPeerPort(ctx context.Context) error {
	if p.Running || p.Node.TokenFile != "" && p.Systemctl(ctx, "is-active keelson") == nil {
		return nil
	}
	l, err := p.Host.OS().Listen(ctx, net.ListenConfig{}, "tcp", strings.TrimPrefix(p.OwnURL, "https://"))
	if err != nil {
		return ErrNoAddress.Errorf("keelson cannot use its peer port: %w", err)
	}
	return l.Close()
}

func (p *Plan) planAdd() error {
	if p.hasData {
		if err := durable.CheckRoom(p.DataDir, restore.KeptBytes(p.DataDir), 0); err != nil {
			return fmt.Errorf("cannot keep a copy of this machine's data: %w", err)
		}
		kept := restore.KeptName(p.DataDir, 0, "")
		p.add("set this machine's data aside as "+kept, func(context.Context) error {
			restore.RemoveUnfinished(p.DataDir)
			if err := restore.KeepFiles(kept); err != nil {
				return err
			}
			return restore.Empty(p.DataDir)
		})
		p.Notes = append(p.Notes,
			"The old data may have writes that the cluster lacks, and has all Secrets: delete it only when you miss nothing."+p.writes())
		if here, there := p.Sides[0], p.Sides[1]; there.Revision > 0 && (here.Revision > there.Revision || here.Left(there)) {
			p.Notes = append(p.Notes, "The revision goes back, so restart k3s or kube-apiserver on this machine afterwards.")
		}
	} else if memberfile.Load(p.DataDir).Former != 0 { // it has already set its database aside
		p.add("let this machine join as a new node", func(context.Context) error { return restore.Empty(p.DataDir) })
	}
	text := "enable keelson, and join " + labels(p.members(p.isUp)) + " at " + p.OwnURL
	if former := p.members(p.isHere); len(former) > 0 {
		text += ", in place of " + labels(former)
	}
	p.add(text, p.startInvited)
	return nil
}

// planSnapshotDir creates the cluster's own folder, which a migration has put below k3s's directory on the other machines.
func (p *Plan) planSnapshotDir(settings [][2]string) {
	dir := p.after(settings, "snapshot-dir")
	if p.lacksSnapshotDir(dir) {
		p.add("create "+dir, func(ctx context.Context) error { return p.MakeDirectory(ctx, dir) })
	}
}

func (p *Plan) lacksSnapshotDir(dir string) bool {
	return filepath.IsAbs(dir) && strings.HasPrefix(filepath.Base(dir), switchover.SnapshotFolder) && !exists(p.Root+dir)
}

// startInvited starts a node that is no member. The cluster admits it even if this machine has left before.
func (p *Plan) startInvited(ctx context.Context) error {
	if err := restore.MakeDirectory(p.DataDir, p.User); err != nil {
		return err
	}
	if err := memberfile.Invite(p.DataDir, p.list.Size); err != nil {
		return err
	}
	return p.start(ctx)
}

func (p *Plan) start(ctx context.Context) error {
	if err := restore.MakeDirectory(p.DataDir, p.User); err != nil {
		return err
	}
	if err := p.grantFiles(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := p.Systemctl(ctx, "enable --now --no-block keelson"); err != nil {
		return err
	}
	return p.awaitNode(ctx, began)
}

// awaitNode returns once the node serves, or if it has to wait for others, once it answers them.
func (p *Plan) awaitNode(ctx context.Context, began time.Time) error {
	var failure error
	err := p.Await(ctx, "keelson", func() error {
		note := startup.Read(p.Host, p.Socket())
		if note.Failed.After(began) {
			failure = fmt.Errorf("keelson cannot start: %s", note.Failure)
			return nil
		}
		if running, serving := p.peers.State(ctx, p.OwnURL); serving || running && p.Waiting {
			return nil
		}
		return errors.New(cmp.Or(note.Waiting, "it does not serve yet: see keelson status"))
	})
	return cmp.Or(failure, err)
}

// grantFiles gives the service what root has copied or written.
func (p *Plan) grantFiles(ctx context.Context) error {
	paths := []string{p.tokenFile()}
	if exists(p.DataDir) {
		paths = append(paths, p.DataDir)
	}
	if err := os.Chmod(p.tokenFile(), 0o600); err != nil {
		return err
	}
	return p.ExecAll(ctx, append([]string{"chown", "-RH", p.User + ":"}, paths...))
}
