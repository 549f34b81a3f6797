package cluster_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/eventlog"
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

// The majority serves when it meets the recovered node. It continues, and that node returns to it.
func TestMistakenRecovery(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b, c := newStoppedTrio(t)
	a.recover().put("astray")
	a.halt()
	b.start()
	c.start().serves().put("newer")
	b.serves()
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
	b.start()
	c.start().serves()
	b.serves()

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
		if !errors.Is(m.err, eventlog.ErrRemoved) || !strings.Contains(m.said(), "was recovered at") {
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
