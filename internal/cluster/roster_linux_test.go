package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// installed is a system with its own files.
type installed struct {
	system.OS
	root string
}

func (i installed) Root() string { return i.root }

// install gives the machine a new system, by which the cluster recognizes it.
func (m *machine) install() *machine {
	root := m.t.TempDir()
	testaid.Must(m.t, os.Mkdir(root+"/etc", 0o700))
	testaid.Must(m.t, os.WriteFile(root+"/etc/machine-id", []byte(root), 0o600))
	m.cfg.Host = system.On(installed{system.Host{}.OS(), root})
	return m
}

// newTrio returns a running cluster of the size 3 that has the key k, and further machines that would join it.
func newTrio(t *testing.T, further int) []*machine {
	t.Helper()
	all := newMachines(t, 3+further)
	for i, m := range all {
		m.cfg.Name, m.cfg.Cluster.ClusterSize = fmt.Sprint("cp", i+1), 3
		m.install().join(all[:3]...)
	}
	for _, m := range all[:3] {
		m.start()
	}
	all[0].serves().put("k")
	oneCluster("k", all[:3]...)
	return all
}

// resize returns the roster as it was before, once the cluster has one.
func (m *machine) resize(size int) (before roster.Roster) {
	m.t.Helper()
	m.do("resizing", func(ctx context.Context, client *clientv3.Client) (err error) {
		if before, err = roster.Ask(ctx, client.ActiveConnection(), roster.Resize{Size: size}); err == nil && !before.Exists() {
			return errors.New("there is no roster")
		}
		return err
	})
	return before
}

func (m *machine) awaitSize(size int) {
	m.t.Helper()
	testaid.Eventually(m.t, fmt.Sprint("the size is ", size), func() bool { return m.resize(0).Size == size })
}

// remove is a person who removes the member of another machine.
func (m *machine) remove(other *machine) {
	m.t.Helper()
	id, _, err := raftlog.Identify(other.cfg.DataDir)
	testaid.Must(m.t, err)
	m.do("removing a member", func(ctx context.Context, client *clientv3.Client) error {
		if _, err = client.MemberRemove(ctx, id.Node); m.resize(0).Machine(id.Node).Left == roster.Declared {
			return nil
		}
		return errors.Join(err, errors.New("the member is not gone"))
	})
}

// staysOut starts a machine that has left for good, and checks that it gets no data.
func (m *machine) staysOut() {
	m.t.Helper()
	m.start().endsAsRemoved()
	if !strings.Contains(m.err.Error(), "a person has removed it") || layout.Inspect(m.cfg.DataDir).Database {
		m.t.Fatalf("%s stops with %v, and has %+v", m.ip, m.err, layout.Inspect(m.cfg.DataDir))
	}
}

// TestRemovedMachineStaysOut: whatever is on its disk, and although its place is free. It follows each piece of advice.
func TestRemovedMachineStaysOut(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newTrio(t, 0)
	a, b, c := all[0], all[1], all[2]
	a.register(all...)
	a.remove(c)
	c.endsAsRemoved().start().endsAsRemoved()
	if memberfile.Load(c.cfg.DataDir).Retired == "" {
		t.Error("the machine does not know that it is retired")
	}
	for _, m := range all[:2] {
		m.shows(`cp3 asked to join .* kept out.* It is a Node of Kubernetes`, `Next: To make it a node again, run keelson join on cp3\.`)
	}
	a.unregister(c)
	b.shows("If it is retired, no action is needed", "!It is a Node of Kubernetes")
	c.wipe().staysOut()
	c.staysOut()

	testaid.Must(t, os.WriteFile(filepath.Join(c.cfg.DataDir, layout.Invited), nil, 0o600)) // as without the package
	oneCluster("k", a, b, c.start())
	a.shows("can lose 1 node", "!kept out")
	oneCluster("k", a, b, c.wipe().start()) // it is a member again, and may lose its disk

	a.remove(c)
	c.endsAsRemoved().wipe().staysOut() // the invitation has counted once
	oneCluster("k", a, b, c.wipe().install().start())
}

// TestRemovalDespiteAlarm: an alarm stops all writes, but not the roster.
func TestRemovalDespiteAlarm(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0].install(), all[1].install()
	a.cfg.QuotaBackendBytes = 1
	a.start().serves()
	b.join(a).start().serves()
	a.do("filling the store", func(ctx context.Context, client *clientv3.Client) error {
		_, _ = client.Put(ctx, "k", strings.Repeat("x", 1<<20)) // it raises the alarm
		if alarms, err := client.AlarmList(ctx); err != nil || len(alarms.Alarms) == 0 {
			return errors.Join(err, errors.New("there is no alarm"))
		}
		return nil
	})
	a.remove(b)
	b.endsAsRemoved().wipe().staysOut()
}

// TestSizeOfChart: the chart grows a cluster with new pods that have a higher setting, and shrinks it by removing those.
func TestSizeOfChart(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newTrio(t, 1)
	a, d := all[0], all[3]
	a.awaitSize(3)
	d.cfg.Cluster.ClusterSize = 4
	oneCluster("k", append(slices.Clone(all[:3]), d.start())...)
	a.awaitSize(4)
	a.shows("!more than", "has the size 4, but cp1 has --cluster-size=3")
	a.remove(d)
	a.awaitSize(3)
	a.shows("can lose 1 node", "!its size")
}

// TestGeneratedSize: a setting that keelson has written founds a cluster, but never resizes one.
func TestGeneratedSize(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newTrio(t, 1)
	a, d := all[0], all[3]
	d.cfg.Cluster.ClusterSize, d.cfg.SizeGenerated = 5, true
	d.start().serves()
	a.shows("4 voters, which is 1 more than its size of 3")
}

// TestRosterOutlastsRestore: the founder of a restored cluster takes it from its seat, or else from the data.
func TestRosterOutlastsRestore(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, lost := range []string{layout.Seat, layout.Database} {
		t.Run("without "+lost, func(t *testing.T) {
			t.Parallel()
			all := newTrio(t, 0)
			a, b, c := all[0], all[1], all[2]
			a.remove(c)
			a.resize(2)
			a.awaitLegacy(`"size":2`)
			b.wipe()
			a.halt()
			dir := a.cfg.DataDir
			testaid.Must(t, errors.Join(layout.Unmark(dir), raftlog.Forget(dir), memberfile.Appoint(dir)))
			if lost == layout.Seat {
				testaid.Must(t, errors.Join(os.Remove(filepath.Join(dir, layout.Seat)), memberfile.Appoint(dir)))
			} else {
				a.startAlone().do("going back in time", func(ctx context.Context, client *clientv3.Client) error {
					_, err := client.Delete(ctx, ".keelson/roster")
					return err
				})
			}
			oneCluster("k", a.join(a).start().serves(), b.start())
			a.awaitSize(2)
			c.wipe().staysOut()
		})
	}
}

// TestRetiredMachineRestoresNothing: it boots wiped while its cluster is off, and has the settings with which it once founded that.
func TestRetiredMachineRestoresNothing(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	backups, all := t.TempDir(), newMachines(t, 2)
	a, b := all[0].install(), all[1].install()
	for _, m := range all {
		m.cfg.Backup.Continuous, m.cfg.Backup.RestoreIfEmpty, m.cfg.Backup.RestoreOrigin = backups, true, "any"
	}
	a.start().serves().put("k")
	oneCluster("k", a, b.join(a).start())
	b.remove(a)
	b.awaitLegacy("removed")
	b.put("later")
	b.shows(`Continuous backup: +0 s behind`, `Restore: +to any moment`)
	b.halt()
	a.endsAsRemoved().wipe().staysOut()
	a.staysOut()

	testaid.Must(t, memberfile.Invite(a.wipe().cfg.DataDir, 0))
	oneCluster("later", a.start())
}

// awaitLegacy waits until the copy of the roster in the data has a text.
func (m *machine) awaitLegacy(text string) {
	m.t.Helper()
	m.do("the data has the roster", func(ctx context.Context, client *clientv3.Client) error {
		got, err := client.Get(ctx, ".keelson/roster")
		if err == nil && (got.Count == 0 || !strings.Contains(string(got.Kvs[0].Value), text)) {
			return errors.New("not yet")
		}
		return err
	})
}
