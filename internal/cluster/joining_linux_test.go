package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// Linux has every address of 127.0.0.0/8, so the machines here can share a port, as DNS requires.
const peerPort = "21380"

// machine runs one server at a time, in this process.
type machine struct {
	t     *testing.T
	ip    string
	cfg   embed.Config
	token string

	// Of the last start.
	log     *test.Hook
	stop    context.CancelFunc
	ready   chan struct{}
	ended   chan struct{}
	err     error // valid once ended is closed
	running atomic.Pointer[embed.Server]
}

// newMachines returns machines that share a token.
func newMachines(t *testing.T, count int) (all []*machine) {
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256)) // unseeded: other processes must get other addresses
	token := jointoken.New()
	for i := range count {
		dir, err := os.MkdirTemp("", "join") // short enough for a socket
		testaid.Must(t, err)
		m := &machine{t: t, ip: fmt.Sprint(network, i+1), token: token}
		m.cfg = embed.Config{DataDir: filepath.Join(dir, "data"), ListenClientURLs: []string{"unix://" + dir + "/client"}, BcryptCost: 4}
		m.cfg.Cluster = embed.ClusterConfig{ListenPeerURLs: []string{m.url()}, TokenFile: filepath.Join(dir, "token"), HeartbeatInterval: 20 * time.Millisecond}
		m.setTokens(token)
		t.Cleanup(func() {
			m.halt()
			if m.log != nil && strings.Contains(m.said(), token) {
				t.Error("the log has the token")
			}
			if m.log != nil && t.Failed() {
				t.Logf("%s ended with %v:\n%s", m.ip, m.err, m.said())
			}
			testaid.Must(t, os.RemoveAll(dir))
		})
		all = append(all, m)
	}
	return all
}

func (m *machine) url() string { return "https://" + net.JoinHostPort(m.ip, peerPort) }

func (m *machine) setTokens(tokens ...string) {
	file := m.cfg.Cluster.TokenFile
	testaid.Must(m.t, os.WriteFile(file+".new", []byte(strings.Join(tokens, "\r\n")), 0o600))
	testaid.Must(m.t, os.Rename(file+".new", file))
}

func (m *machine) join(others ...*machine) *machine {
	m.cfg.Cluster.Join = nil
	for _, other := range others {
		m.cfg.Cluster.Join = append(m.cfg.Cluster.Join, other.url())
	}
	return m
}

// start restarts the server in the background.
func (m *machine) start() *machine {
	m.halt()
	logger, hook := test.NewNullLogger()
	ctx, stop := context.WithCancel(context.Background())
	cfg, ready, ended := m.cfg, make(chan struct{}), make(chan struct{})
	cfg.Logger = logrus.NewEntry(logger)
	m.log, m.stop, m.ready, m.ended = hook, stop, ready, ended
	m.running.Store(nil)
	go func() {
		defer close(ended)
		var s *embed.Server
		if s, m.err = embed.Start(ctx, cfg); m.err != nil {
			return
		}
		m.running.Store(s)
		select {
		case <-s.Ready():
			close(ready)
		case <-s.Done():
		}
		m.err = s.Wait()
	}()
	return m
}

// startAlone starts a single server on the machine's data directory.
func (m *machine) startAlone() *machine {
	settings := m.cfg.Cluster
	defer func() { m.cfg.Cluster = settings }()
	m.cfg.Cluster = embed.ClusterConfig{}
	return m.start().serves()
}

func (m *machine) halt() {
	if m.stop != nil {
		m.stop()
		<-m.ended
	}
}

func (m *machine) wipe() *machine {
	m.halt()
	testaid.Must(m.t, os.RemoveAll(m.cfg.DataDir))
	return m
}

func closed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (m *machine) serves() *machine {
	m.t.Helper()
	testaid.Eventually(m.t, m.ip+" is ready", func() bool { return closed(m.ready) || closed(m.ended) })
	if closed(m.ended) {
		m.t.Fatalf("%s has stopped: %v", m.ip, m.err)
	}
	return m
}

func (m *machine) said() string {
	var text strings.Builder
	for _, e := range m.log.AllEntries() {
		fmt.Fprintln(&text, e.Message, e.Data)
	}
	return text.String()
}

// waits checks that the node has no cluster, and logs why.
func (m *machine) waits(why string) {
	m.t.Helper()
	testaid.Eventually(m.t, m.ip+" logs "+why, func() bool { return strings.Contains(m.said(), why) || m.running.Load() != nil || closed(m.ended) })
	if m.running.Load() != nil || closed(m.ended) {
		m.t.Fatalf("%s does not wait for %q", m.ip, why)
	}
}

func (m *machine) refuses(why string) {
	m.t.Helper()
	testaid.Eventually(m.t, m.ip+" stops", func() bool { return closed(m.ended) })
	if !errors.Is(m.err, embed.ErrConfig) || !strings.Contains(m.err.Error(), why) || strings.Contains(m.err.Error(), m.token) {
		m.t.Fatalf("%s stops with %v, want %q", m.ip, m.err, why)
	}
}

// do repeats f until it succeeds: a busy machine may cause an election at any time.
func (m *machine) do(what string, f func(context.Context, *clientv3.Client) error) {
	m.t.Helper()
	testaid.Eventually(m.t, what+" on "+m.ip, func() bool {
		ctx, cancel := context.WithTimeout(m.t.Context(), 30*time.Second)
		defer cancel()
		c, err := clientv3.New(clientv3.Config{Endpoints: m.cfg.ListenClientURLs, Username: "root", Password: "pw", Context: ctx, Logger: zap.NewNop()})
		if err == nil {
			defer c.Close()
			err = f(ctx, c)
		}
		if err != nil {
			m.t.Logf("%s: %v", what, err)
		}
		return err == nil
	})
}

func (m *machine) put(key string) {
	m.t.Helper()
	m.do("put", func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Put(ctx, key, "")
		return err
	})
}

// oneCluster checks that the machines are the voters of one cluster with key, and returns their IDs.
func oneCluster(key string, machines ...*machine) (ids map[string]uint64) {
	machines[0].t.Helper()
	for _, m := range machines {
		m.serves()
	}
	for _, m := range machines {
		m.do("reading", func(ctx context.Context, c *clientv3.Client) error {
			got, err := c.Get(ctx, key)
			if err != nil {
				return err
			}
			list, err := c.MemberList(ctx)
			if err != nil {
				return err
			}
			ids = map[string]uint64{}
			for _, member := range list.Members {
				if !member.IsLearner {
					ids[member.PeerURLs[0]] = member.ID
				}
			}
			if got.Count != 1 || len(list.Members) != len(machines) || slices.ContainsFunc(machines, func(x *machine) bool { return ids[x.url()] == 0 }) {
				m.t.Fatalf("%s has %d keys %q, and the members %v", m.ip, got.Count, key, list.Members)
			}
			return nil
		})
	}
	return ids
}

func (m *machine) enableUsers() {
	m.do("auth enable", func(ctx context.Context, c *clientv3.Client) error {
		_, _ = c.UserAdd(ctx, "root", "pw") // AuthEnable fails if these have
		_, _ = c.UserGrantRole(ctx, "root", "root")
		_, err := c.AuthEnable(ctx)
		return err
	})
}

// TestJoin: a single server with users grows to three nodes, rotates the token, and loses disks.
func TestJoin(t *testing.T) {
	tier.Gate(t)
	cluster.SetFirstNodePause(t, time.Hour) // only a call from its cluster ends the wait of an empty first node
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	b.join(a).start().waits("no member of a cluster answers")
	a.startAlone().put("k")
	a.enableUsers()
	a.start()
	c.join(b).start()
	before := oneCluster("k", all...)
	if testaid.Says(t, a.said(), "act as a node") {
		t.Error("a warning says that the peer port is open")
	}

	// Each restart needs new connections between nodes whose files differ.
	next := jointoken.New()
	a.setTokens(a.token, next)
	b.setTokens(next, b.token)
	c.start().serves()
	c.setTokens(c.token, next)
	a.setTokens(next)
	a.start().serves()
	b.setTokens(next)
	c.setTokens(next)

	b.wipe().start().serves()
	a.wipe().start()
	after := oneCluster("k", all...)
	if after[a.url()] == before[a.url()] || after[b.url()] == before[b.url()] || after[c.url()] != before[c.url()] {
		t.Errorf("the IDs were %x, and are %x", before, after)
	}

	c.wipe().setTokens(c.token)
	c.start().refuses("a different token")
}

// TestJoinNamesOnlyItself: the replacement of the first node has the same settings as the others.
func TestJoinNamesOnlyItself(t *testing.T) {
	t.Parallel()
	all := newMachines(t, 2)
	member, replacement := all[0], all[1]
	member.start().serves().put("k")
	replacement.join(replacement).start().waits("add the peer URL of a running member to --join")
	replacement.join(replacement, member).start()
	oneCluster("k", all...)
}

// TestJoinKeepsOwnData: a node never trades its data for that of a cluster.
func TestJoinKeepsOwnData(t *testing.T) {
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.start().serves().put("a")
	b.startAlone().put("b")
	b.join(a).start().refuses("has its own data")
	b.cfg.Cluster.ClusterSize = 2
	b.start().refuses("has its own data")
	b.cfg.Cluster.ClusterSize = 0
	oneCluster("b", b.join().start()) // the first advice
	b.join(a).start().refuses("has its own data")
	oneCluster("b", b.join().start())
	oneCluster("a", a)

	b.halt()
	testaid.Must(t, os.Rename(b.cfg.DataDir, b.cfg.DataDir+".aside")) // the second
	oneCluster("a", a, b.join(a).start())
}

// TestJoinChecksAddress: the cluster neither adds a node that it cannot reach, nor removes a member
// whose URL another machine claims.
func TestJoinChecksAddress(t *testing.T) {
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c, absent := all[0], all[1], all[2], all[3]
	a.start().serves().put("k")
	before := oneCluster("k", a, b.join(a).start())
	c.join(a).cfg.Cluster.InitialAdvertisePeerURLs = []string{absent.url()}
	c.start().waits("cannot reach this node")
	for _, m := range []*machine{a, b} { // one is the leader
		c.cfg.Cluster.InitialAdvertisePeerURLs = []string{m.url()}
		c.start().waits("another node answers at " + m.url())
	}
	if after := oneCluster("k", a, b); after[a.url()] != before[a.url()] || after[b.url()] != before[b.url()] {
		t.Errorf("the IDs were %x, and are %x", before, after)
	}
}

// TestJoinResumes: a node that stops after it was added holds up the next one, until it is removed
// or continues.
func TestJoinResumes(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	a.start().serves().put("k")
	stopHalfway := func() {
		working := b.cfg.ListenClientURLs
		b.cfg.ListenClientURLs = a.cfg.ListenClientURLs // in use, which shows only after the node was added
		testaid.Must(t, memberfile.Invite(b.wipe().cfg.DataDir, 0))
		b.join(a).start()
		testaid.Eventually(t, "the start fails", func() bool { return closed(b.ended) })
		b.cfg.ListenClientURLs = working
	}
	stopHalfway()
	c.join(a).start().waits("is still a learner")
	a.do("member remove", func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		for i := 0; err == nil && i < len(list.Members); i++ {
			if m := list.Members[i]; m.PeerURLs[0] == b.url() {
				_, err = client.MemberRemove(ctx, m.ID)
			}
		}
		return err
	})
	oneCluster("k", a, c)
	b.start().waits("no member lists it")
	stopHalfway()
	b.start()
	oneCluster("k", all...)
}

// TestLeftoverClusterSize: --cluster-size=1 lets a node that sees only itself found a second cluster.
// Once it sees the first, it stops, and the node with the writes does not.
func TestLeftoverClusterSize(t *testing.T) {
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	for _, m := range all {
		m.cfg.Cluster.ClusterSize = 1
		m.join(m).start().serves()
	}
	a.put("k")
	a.join(a, b).start()
	testaid.Eventually(t, "an error", func() bool { return closed(a.ended) || strings.Contains(a.said(), "belongs to another cluster") })
	b.join(a, b).start().refuses("belongs to another")
	oneCluster("k", a, b.wipe().start())
}

// TestClusterSize: nodes with identical settings, behind a name whose answer is late and partial.
func TestClusterSize(t *testing.T) {
	tier.Gate(t)
	var answer atomic.Pointer[[]*machine]
	resolves := func(machines ...*machine) { answer.Store(&machines) }
	cluster.SetHosts(t, func(string) (ips []string, err error) {
		for _, m := range *answer.Load() {
			ips = append(ips, m.ip)
		}
		if len(ips) == 0 {
			err = errors.New("no such host")
		}
		return ips, err
	})
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	for _, m := range all {
		m.cfg.Cluster.Join, m.cfg.Cluster.ClusterSize = []string{"https://nodes.invalid:" + peerPort}, 3
	}
	b.startAlone().put("b")
	c.startAlone().put("k")
	resolves()
	a.start().waits("no such host")
	resolves(a, b)
	b.start()
	a.waits("needs all 3 nodes")
	resolves(all...)
	a.waits("a silent one may have the data")
	c.start().waits("each have data")
	b.wipe().start()
	oneCluster("k", all...) // from the only data, though that node's URL sorts last

	// Two empty nodes are a majority, but the third has the data.
	c.halt()
	a.wipe()
	b.wipe()
	resolves(a, b)
	a.start()
	b.start()
	a.waits("needs all 3 nodes")
	c.start() // DNS does not have it: its calls lead to it
	a.waits("has no leader")
	b.waits("has no leader")
	c.cfg.Cluster.ForceNewCluster = true
	for tries := 0; ; tries++ { // on a busy machine, a late answer makes forcing refuse
		c.start()
		testaid.Eventually(t, "forcing ends", func() bool { return closed(c.ready) || closed(c.ended) })
		if closed(c.ready) || tries == 5 {
			break
		}
		testaid.Must(t, os.Remove(filepath.Join(c.cfg.DataDir, layout.ForceUsed)))
	}
	c.serves()
	resolves(all...)
	oneCluster("k", all...)
}

// slowReplacement holds the leader between the removal of a former member and the addition of its successor, as a slow disk does.
type slowReplacement struct{}

func (slowReplacement) Levels() []logrus.Level { return logrus.AllLevels }

func (slowReplacement) Fire(e *logrus.Entry) error {
	if e.Data["action"] == jobs.ReplaceMember {
		time.Sleep(5 * cluster.RecheckPause) // the caller is no member now, and the peer port ends its call
	}
	return nil
}

// TestJoinWithCertificates: with users, a certificate of the nodes' CA is not enough to join.
func TestJoinWithCertificates(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca, all := t.TempDir(), certtest.New(t), newMachines(t, 2)
	a, b := all[0], all[1]
	ca.Write(t, filepath.Join(dir, "ca.crt"))
	for _, m := range all {
		ca.IssueAs(t, dir, m.ip, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(m.ip)} })
		m.cfg.Cluster.TokenFile = ""
		m.cfg.Cluster.PeerTLS = embed.TLS{CertFile: filepath.Join(dir, m.ip+".crt"), KeyFile: filepath.Join(dir, m.ip+".key"), TrustedCAFile: filepath.Join(dir, "ca.crt")}
	}
	a.cfg.Cluster.ClusterSize = 1
	a.join(a).start().serves().put("k")
	a.enableUsers()
	a.start().serves() // it calls itself, which must not use up the one warning a minute
	b.join(a).start().waits("add the member first (etcdctl member add --learner)")
	testaid.Eventually(t, "a warning", func() bool { return strings.Contains(a.said(), "cannot act as a node") })
	if strings.Contains(a.said(), "CN="+a.ip) {
		t.Error("the node warns about its own certificate")
	}
	a.log.LastEntry().Logger.AddHook(slowReplacement{})
	a.do("member add", func(ctx context.Context, client *clientv3.Client) error {
		if _, err := client.MemberAddAsLearner(ctx, []string{b.url()}); err != nil && !strings.Contains(err.Error(), "already exists") {
			return err
		}
		return nil
	})
	oneCluster("k", all...)
	testaid.AwaitLine(t, a.log, "replacing it")
}

// TestJoinAfterMemberAdd: member add without --learner leaves a cluster of one without a leader
// until the new node votes. A member that has been up must not get its ID back in that way.
func TestJoinAfterMemberAdd(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.start().serves().put("k")
	a.do("member add", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberAdd(ctx, []string{b.url()})
		return err
	})
	leaderless := func() { // a leader without a majority would take seconds to refuse b
		a.start()
		testaid.Eventually(t, "a restart", func() bool { return a.running.Load() != nil })
	}
	leaderless()
	oneCluster("k", a, b.join(a).start())
	b.wipe()
	leaderless()
	// If b asked during a's replay, it would take its ID, and stop when a refuses its first message.
	client := etcdtest.Connect(t, clientv3.Config{Endpoints: a.cfg.ListenClientURLs})
	testaid.Eventually(t, "a has replayed b's name", func() bool {
		list, err := client.MemberList(testaid.Context(t), clientv3.WithSerializable())
		return err == nil && len(list.Members) == 2 && list.Members[0].Name != "" && list.Members[1].Name != ""
	})
	b.start().waits("has no leader")
}

// TestTokenKeepsClientsOut: the peer port refuses a client without a certificate, with that of
// another CA, and with that of another token.
func TestTokenKeepsClientsOut(t *testing.T) {
	t.Parallel()
	a := newMachines(t, 1)[0].start().serves()
	of := func(token string) []tls.Certificate {
		cert, _, err := jointoken.Certificates([]string{token})
		testaid.Must(t, err)
		return []tls.Certificate{cert}
	}
	for name, certs := range map[string][]tls.Certificate{
		"node": of(a.token), "other token": of(jointoken.New()), "none": {{}}, "other CA": {certtest.New(t).Issue(t, t.TempDir(), "client")},
	} {
		dialer := tls.Dialer{Config: &tls.Config{
			InsecureSkipVerify: true, NextProtos: []string{"h2"}, //nolint:gosec // the server's check is tested
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certs[0], nil },
		}}
		conn, err := dialer.DialContext(t.Context(), "tcp", net.JoinHostPort(a.ip, peerPort))
		testaid.Must(t, err)
		_, err = conn.Read(make([]byte, 1)) // HTTP/2's settings, or the refusal
		_ = conn.Close()
		if (err == nil) != (name == "node") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestBadTokenFile: a start fails with the cause, and a running node keeps its token.
func TestBadTokenFile(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.start().serves().put("k")
	a.setTokens()
	oneCluster("k", a, b.join(a).start())
	if !strings.Contains(a.said(), "the previous ones stay in use") {
		t.Error("the log does not report the empty file")
	}
	b.setTokens("secret")
	b.start().refuses("too weak")
	b.cfg.Cluster.TokenFile = b.token
	b.start().refuses("looks like a token")
}

// Nothing here runs keelson status on a member, which would test the witness itself.
func TestWitnessIsTestedRegularly(t *testing.T) {
	tier.Gate(t)
	cluster.SetWitnessInterval(t, 50*time.Millisecond)
	share := filepath.Join(t.TempDir(), "share")
	testaid.Must(t, os.Mkdir(share, 0o700))
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.cfg.Cluster.Witness, b.cfg.Cluster.Witness = share, share
	b.join(a).start().waits("no member")
	testaid.Eventually(t, "status says what the node waits for", func() bool {
		r, _ := (&probe.Prober{Config: remote.Config{Endpoints: b.cfg.ListenClientURLs}, Timeout: 30 * time.Second}).Report(t.Context())
		return strings.Contains(r.Text(), "is waiting to join a cluster: no member")
	})
	a.start()
	logs := func(text string) {
		testaid.Eventually(t, text, func() bool { return strings.Contains(a.said(), text) && strings.Contains(b.said(), text) })
	}
	logs("the witness was added")
	if b.serves().put("k"); strings.Contains(a.said(), "log: closed") {
		t.Error("a healthy join has logged a warning")
	}
	testaid.Must(t, os.Rename(share, share+".away"))
	logs("cannot use the witness")
	testaid.Must(t, os.Rename(share+".away", share))
}
