// Package join plans and carries out keelson join, which makes this machine a node of a cluster.
//
// New observes the machine and the cluster, decide.go chooses a job, and steps.go turns the job into steps.
// list.go makes the cluster consist of the nodes that --new lists.
// Package switchover provides the machine, and the steps that point Kubernetes at keelson.
package join

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// electionTime covers an election with k3s's timeout of 5 s.
const electionTime = 20 * time.Second

// Peers reaches the nodes of a cluster with its token.
type Peers interface {
	Look(ctx context.Context, own, peerURLs []string) (clusterspec.View, error)
	State(ctx context.Context, peerURL string) (running, serving bool)
	Remove(ctx context.Context, leader clusterspec.Member, id uint64) error
	Resize(ctx context.Context, leader clusterspec.Member, to roster.Resize) (before roster.Roster, _ error)
}

// Plan makes this machine a node of its cluster, and points Kubernetes at it.
//
// It needs no journal: the plan follows from the machine and the cluster, so a repeated or interrupted run
// does what is left. The server itself checks each change of the members again.
type Plan struct {
	*switchover.Machine
	situation
	Job     Job
	Steps   []switchover.Step
	Notes   []string
	Waiting bool // the node will not serve until others have started

	network network
	peers   Peers
	own     []string            // this machine's peer URLs
	asked   time.Time           // when checkLife last ended
	request *memberfile.Request // of a running recovery
}

// New inspects the machine and the cluster, and changes nothing.
func New(ctx context.Context, m *switchover.Machine, r Request, peers func(tokenFile string) Peers) (*Plan, error) {
	p := &Plan{Machine: m, situation: situation{Request: r}, Job: JobKeep}
	p.peers = peers(p.tokenFile())
	if err := m.CheckJoin(); err != nil {
		return nil, err
	}
	if p.concernsCluster() {
		if err := p.planNode(ctx); err != nil {
			return nil, err
		}
	} else if p.Systemctl(ctx, "is-active keelson") != nil {
		return nil, ErrNoCluster.Errorf("this machine belongs to no cluster, and keelson is not running. %s", noClusterHint)
	}
	steps, notes := m.PlanWiring(ctx, switchover.NodeState{
		Changes: len(p.Steps) > 0, Founds: p.Job == JobFound, Waiting: p.Waiting, NeedsLogin: p.Settings[clusterspec.NeedsLogin] != "",
	})
	p.Steps = append(p.Steps, steps...)
	p.Notes = append(p.Notes, notes...)
	return p, nil
}

// concernsCluster is false for a server whose wiring is all that can be repaired.
func (p *Plan) concernsCluster() bool {
	asked := len(p.PeerURLs)+len(p.Replace) > 0 || p.Recover || p.Rejoin || p.Moved || p.OwnURL != ""
	lostSettings := exists(p.tokenFile()) && registry.IsNode(p.DataDir)
	return asked || lostSettings || p.Node.TokenFile != ""
}

func (p *Plan) tokenFile() string { return cmp.Or(p.Node.TokenFile, p.Root+switchover.TokenFile) }

func (p *Plan) planNode(ctx context.Context) (err error) {
	switch {
	case p.Node.InitialCluster+p.Node.DiscoverySRV+p.Node.PeerTLS.CertFile != "":
		return switchover.ErrLayout.Errorf("this node has etcd's cluster flags instead of a token: follow docs/cluster.md#with-etcds-flags")
	case p.ConfigFile == "":
		return switchover.ErrLayout.Errorf("the keelson service has no configuration file")
	case !exists(p.tokenFile()):
		return p.errNoToken()
	}
	if err := p.observe(ctx); err != nil {
		return err
	}
	if p.Job, err = p.job(); err != nil {
		return err
	}
	gone, notes, err := p.removals(p.Job)
	if err != nil {
		return err
	}
	p.Notes = append(p.Notes, notes...)
	p.Waiting = p.Job == JobFound && !p.grows() || p.Job == JobKeep && !p.hasMajority()
	if p.leavesPair(p.Job) {
		p.Notes = append(p.Notes, "A cluster of two nodes stops if either fails, so add the third soon.")
	}
	settings, err := p.settings(ctx)
	if err != nil {
		return err
	}
	if err := p.planSteps(ctx, gone, settings); err != nil {
		return err
	}
	p.planSurplus(gone)
	if !p.recovers() {
		return nil
	}
	return p.checkLife(ctx)
}

func (p *Plan) observe(ctx context.Context) (err error) {
	if p.network, err = localNetwork(p.Host); err != nil {
		return err
	}
	id, _, _ := raftlog.Identify(p.DataDir) // Look reports damage
	listed, _ := raftlog.Members{Members: registry.Members(p.DataDir)}.Member(id.Node)
	if p.OwnURL, err = p.chooseOwnURL(ctx, listed.PeerURLs); err != nil {
		return err
	}
	p.own = []string{p.OwnURL}
	for _, url := range slices.Concat(listed.PeerURLs, p.Node.ListenPeerURLs) {
		if p.network.local(ctx, url) != "" {
			p.own = append(p.own, url)
		}
	}
	for began := time.Now(); ; jobs.Sleep(ctx, time.Second) {
		if p.View, err = p.look(ctx); err != nil {
			return err
		}
		if !p.isChanging() || time.Since(began) > electionTime {
			break
		}
	}
	if slices.ContainsFunc(listed.PeerURLs, func(url string) bool { return p.network.local(ctx, url) == p.OwnURL }) {
		p.Own.PeerURLs = []string{p.OwnURL} // the list may have a name for it
	}
	p.list = p.readList(ctx, clusterspec.View{}) // only a leader's members are certain
	if p.isLed() {
		if p.roster, err = p.peers.Resize(ctx, p.Leader, roster.Resize{}); err != nil {
			return err
		}
		p.list = p.readList(ctx, p.View)
	}
	p.retired = memberfile.Load(p.DataDir).Retired
	p.seated = memberfile.IsHere(p.Host, p.DataDir)
	p.hasData = p.isNode() || p.Damage != nil
	if !p.hasData && !p.Empty {
		revision, err := p.Revision(ctx)
		p.hasData = revision > 1 || err != nil // what cannot be read may be data
	}
	p.readOwnRevision(ctx)
	return nil
}

func (p *Plan) look(ctx context.Context) (clusterspec.View, error) {
	return p.peers.Look(ctx, p.own, p.targets(ctx))
}

// settings returns those that have to change. A member that serves at its address keeps what the operator has chosen.
func (p *Plan) settings(ctx context.Context) (changed [][2]string, _ error) {
	set := func(key, value, now string) {
		if value != now {
			changed = append(changed, [2]string{key, value})
		}
	}
	join := p.joinURLs(ctx)
	if p.New && len(join) != len(p.PeerURLs) {
		return nil, ErrNoAddress.Errorf("--new needs the address of every node once, including this one's, %s", hostOf(p.OwnURL))
	}
	isLost := !p.Serving && len(p.PeerURLs) > 0
	looksAgain := p.Job != JobKeep || p.hasMoved() || isLost || p.Node.TokenFile == ""
	if looksAgain || p.New && !p.IsOperators("join") {
		set("join", strings.Join(join, ","), strings.Join(slices.Sorted(slices.Values(p.Node.Join)), ","))
	}
	if looksAgain {
		if now := strings.Join(p.Node.ListenPeerURLs, ","); now != "" {
			set("listen-peer-urls", p.OwnURL, now)
		}
		if now := strings.Join(p.Node.InitialAdvertisePeerURLs, ","); now != "" && p.network.local(ctx, now) != p.OwnURL {
			set("initial-advertise-peer-urls", p.OwnURL, now)
		}
	}
	if !p.IsOperators(generated.SizeKey) { // it only counts if all nodes lose their data
		size := cmp.Or(p.list.Size, p.roster.Size, p.Node.ClusterSize)
		set(generated.SizeKey, strconv.Itoa(size), strconv.Itoa(p.Node.ClusterSize))
	}
	if now := p.Setting("lazy-sync"); now != "0s" { // it has no effect on a node, and earlier releases refuse it
		set("lazy-sync", "0s", now)
	}
	changed = append(changed, p.sharedSettings()...)
	if len(changed) > 0 || p.Node.TokenFile == "" { // a template may drop it
		set("token-file", p.tokenFile(), "")
	}
	return changed, p.checkStart(changed)
}

// checkStart fails if the service could not work with the changed settings.
func (p *Plan) checkStart(changed [][2]string) error {
	if err := p.checkFiles(changed); err != nil {
		return err
	}
	if p.Job != JobAdd {
		return p.CheckSettings(changed)
	}
	empty := [2]string{"data-dir", filepath.Join(p.DataDir, "none")} // the present data may be damaged
	return p.CheckSettings(append(slices.Clip(changed), empty))
}

// joinURLs returns where the node is to look. It has no other address of this machine, so the node finds its own in it.
func (p *Plan) joinURLs(ctx context.Context) []string {
	urls := slices.Clone(p.PeerURLs)
	if p.Job == JobKeep && len(urls) == 0 {
		urls = slices.Clone(p.Node.Join)
	}
	if p.recovers() { // so that the node notices if the old cluster returns
		urls = slices.Concat(urls, p.Node.Join, memberfile.Load(p.DataDir).PeerURLs)
		for _, m := range p.Known {
			if m.ID != p.Own.ID {
				urls = append(urls, m.PeerURLs...)
			}
		}
	}
	for _, m := range p.members(p.isUp) {
		if p.isLed() && !p.isOwn(m) && !p.New {
			urls = append(urls, m.PeerURLs...)
		}
	}
	urls = slices.DeleteFunc(urls, func(url string) bool { return p.network.leadsHere(ctx, url) })
	return slices.Compact(slices.Sorted(slices.Values(append(urls, p.OwnURL))))
}

// Run carries out the plan, and announces each step.
func (p *Plan) Run(ctx context.Context, announce func(string)) error {
	if p.recovers() {
		return p.runRecovery(ctx, announce)
	}
	return switchover.RunSteps(ctx, p.Steps, announce)
}

// Outcome describes the node after the plan.
func (p *Plan) Outcome() string {
	switch {
	case !p.concernsCluster():
		return "Kubernetes on this machine needs no further change."
	case p.grows():
		return "This node serves its data as the cluster's first. The others join it once this command has run there: see keelson status."
	case p.Job == JobFound:
		return "The cluster forms once this command has run on all its nodes. Then check it with keelson status."
	case p.Waiting:
		return fmt.Sprintf("This node waits for %s. Run this command there, and then check the cluster with keelson status.\n"+
			"If those nodes are lost for good, run keelson join --recover here.", labels(p.members(p.isAbsent)))
	case p.Job == JobKeep, p.Job == JobAdd:
		return "This node is a member of the cluster, at " + p.OwnURL + "."
	}
	return "This node serves alone. To add each further node, run this there: keelson join --rejoin " + shellquote.Word(p.OwnURL)
}
