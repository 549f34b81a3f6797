package cluster_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// newStoppedTrio returns the machines of a cluster that has the key k.
func newStoppedTrio(t *testing.T) (a, b, c *machine) {
	t.Helper()
	all := newMachines(t, 3)
	for _, m := range all {
		m.cfg.Cluster.ClusterSize = 3
		m.join(all...).start()
	}
	all[0].serves().put("k")
	oneCluster("k", all...)
	for _, m := range all {
		m.halt()
	}
	return all[0], all[1], all[2]
}

func (m *machine) request() *memberfile.Request {
	m.t.Helper()
	r, err := memberfile.NewRequest(m.cfg.DataDir)
	testaid.Must(m.t, err)
	return r
}

// recover does what keelson join --recover does on a stopped node.
func (m *machine) recover() *machine {
	m.t.Helper()
	r := m.request()
	m.start().serves()
	if !r.End() {
		m.t.Fatal("the node serves, and has not taken the request")
	}
	return m
}

func (m *machine) look(at *machine) clusterspec.View {
	m.t.Helper()
	v := cluster.Visitor{Dir: m.cfg.DataDir, TokenFile: m.cfg.Cluster.TokenFile}
	view, err := v.Look(m.t.Context(), []string{m.url()}, []string{at.url()})
	testaid.Must(m.t, err)
	return view
}

func (m *machine) sparesOldNodes() {
	m.t.Helper()
	testaid.Eventually(m.t, "the old nodes are known", func() bool { return len(memberfile.LoadRecovery(m.cfg.DataDir).Spared) > 0 })
}

// anHourAgo is a clock for writes that makes each outage seem long.
func anHourAgo() time.Time { return time.Now().Add(-time.Hour) }

// servedThrough starts old nodes so that they look as if they had never been off: their last write follows the recovery.
func servedThrough(machines ...*machine) {
	for _, m := range machines {
		m.start()
	}
	for _, m := range machines {
		m.serves().put("newer")
	}
	for _, m := range machines {
		m.start().serves()
	}
}

// The majority serves when it meets the recovered node. It continues, and that node returns to it.
func TestMistakenRecovery(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b, c := newStoppedTrio(t)
	a.recover().put("astray")
	a.halt()
	servedThrough(b, c)
	a.start().serves()
	const writes = `has \d+ writes? since then that .* has \d+ writes? after that revision`
	a.shows("has found another cluster", writes, "--rejoin")
	b.shows("has found another cluster", writes)
	a.sparesOldNodes()
	b.halt()
	c.start()
	b.start().serves().put("after a reboot")

	for _, stopped := range []bool{false, true} {
		if stopped {
			a.halt()
		}
		testaid.Eventually(t, "the command sees two clusters", func() bool {
			view := a.look(b)
			named := slices.Contains(view.Reached, net.JoinHostPort(b.ip, peerPort))
			return view.Foreign && named && !slices.Contains(view.Reached, net.JoinHostPort(a.ip, peerPort)) && view.Sides[0].Left(view.Sides[1])
		})
	}
	oneCluster("newer", a.wipe().start(), b, c)
}

// slowNetwork calls wait before each connection.
type slowNetwork struct {
	system.OS
	wait func(address string)
}

func (s *slowNetwork) Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	s.wait(address)
	return s.OS.Dial(ctx, d, network, address)
}

// The recovered node asks both old nodes whether they serve. By the time that c answers, b has said yes, and has gone down.
func TestLateAnswerOfOldMajority(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b, c := newStoppedTrio(t)
	a.recover().halt()
	servedThrough(b, c)

	var questions atomic.Int32
	asked, ask := context.WithCancel(t.Context())
	answered, answer := context.WithCancel(t.Context())
	a.cfg.Host = system.On(&slowNetwork{system.Host{}.OS(), func(address string) {
		switch address {
		case net.JoinHostPort(b.ip, peerPort):
			<-asked.Done()
		case net.JoinHostPort(c.ip, peerPort):
			questions.Add(1)
			ask()
			<-answered.Done()
		}
	}})
	a.join(a).start().serves() // so it asks only those that call it
	a.sparesOldNodes()
	b.halt()
	testaid.Eventually(t, "c has no leader", func() bool {
		said := c.said()
		return strings.LastIndex(said, "there is no leader") > strings.LastIndex(said, "node is the leader")
	})
	held := questions.Load()
	answer()
	testaid.Eventually(t, "c calls again", func() bool { return questions.Load() > held+2 || closed(c.ended) })
	b.start()
	oneCluster("k", a.join(b, c).wipe().start(), b, c)
}

// The old nodes boot after a recovery, and stop. They had the newer writes, so the operator recovers from one of them.
func TestRecoveryStopsReturningNodes(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b, c := newStoppedTrio(t)
	b.start()
	c.start().serves().put("newer")
	b.halt()
	c.halt()
	a.recover()
	for _, m := range []*machine{b, c} {
		m.start()
		testaid.Eventually(t, "an old node stops", func() bool { return closed(m.ended) })
		// Two rules stop such a node. The second applies too if the recovery came over a second after the last write.
		outnumbered := errors.Is(m.err, eventlog.ErrRemoved) && strings.Contains(m.said(), "was recovered at")
		superseded := m.err != nil && strings.Contains(m.err.Error(), "was recovered while it was off")
		if !outnumbered && !superseded {
			t.Fatalf("%s stops with %v", m.ip, m.err)
		}
	}
	if sides := c.look(a).Sides; !sides[1].Left(sides[0]) {
		t.Errorf("the command does not see the recovery: %+v", sides)
	}
	a.halt()
	c.recover()
	oneCluster("newer", c, a.wipe().start().serves(), b.wipe().start())
}

// The old majority was off during a recovery, and learns of it from the recovered node or from its backup. It serves again
// once the operator has chosen it.
func TestOldMajorityWaitsForOperator(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, informant := range []string{"peer", "backup"} {
		t.Run(informant, func(t *testing.T) {
			t.Parallel()
			backups, all := t.TempDir(), newMachines(t, 3)
			a, old := all[0], all[1:]
			for _, m := range all {
				if informant == "backup" {
					m.cfg.Backup.Continuous = backups
				}
				m.cfg.Now = anHourAgo
				m.cfg.Cluster.ClusterSize = 3
				m.join(all...).start()
			}
			a.serves().put("k")
			for _, m := range all {
				m.serves()
				if informant == "backup" {
					testaid.Eventually(t, "the data has its record", func() bool { return lineage.Load(m.cfg.DataDir).Exists() })
				}
			}
			for _, m := range all {
				m.halt()
			}
			a.recover()
			if informant == "backup" {
				testaid.Eventually(t, "the backup knows", func() bool {
					names, _ := lineage.List(t.Context(), objstore.Directory(backups), false) // the next try repeats it
					records, _ := lineage.Read(t.Context(), objstore.Directory(backups), names, nil)
					return slices.ContainsFunc(records, func(r lineage.Record) bool { return r.Recovery != nil })
				})
			}
			a.halt()
			for _, m := range old {
				m.start()
			}
			if informant == "peer" {
				old[0].serves()
				old[1].serves()
				a.start()
			}
			for _, m := range old {
				m.refuses("its cluster was recovered while it was off")
				if informant == "backup" && m.running.Load() != nil {
					t.Errorf("%s has served", m.ip)
				}
				m.start().refuses("or delete")
			}
			a.halt()
			for _, m := range old {
				testaid.Must(t, os.Remove(filepath.Join(m.cfg.DataDir, layout.Claimed)))
				m.start()
			}
			oneCluster("k", a.wipe().start(), old[0], old[1])
		})
	}
}

func TestInterruptedRecovery(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b, c := newStoppedTrio(t)
	a.request().End() // as after kill -9 or a reboot
	oneCluster("k", a.start(), b.start(), c.start())
	if state := memberfile.RequestIn(a.cfg.DataDir); state != memberfile.NoRequest {
		t.Errorf("the request's state is %d", state)
	}

	for _, m := range []*machine{a, b, c} {
		m.wipe()
	}
	a.startAlone().put("restored")
	a.halt()
	testaid.Must(t, memberfile.Appoint(a.cfg.DataDir))
	a.request().End()
	a.start().refuses("the recovery was interrupted")
	oneCluster("restored", a.recover())
}

func TestLeaderAnswersAtWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, _ := newPair(t)
	alone := newMachines(t, 1)[0] // as after its peer was removed, which takes the witness's vote
	alone.cfg.Cluster.Witness = t.TempDir()
	for _, m := range []*machine{a, alone.start().serves()} {
		testaid.Eventually(t, "the leader answers", func() bool {
			leader, err := witnessbucket.Ask(t.Context(), objstore.Directory(m.cfg.Cluster.Witness))
			testaid.Must(t, err)
			return leader != ""
		})
	}
	alone.halt() // before its witness's directory goes
}
