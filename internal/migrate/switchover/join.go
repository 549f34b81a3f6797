package switchover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// electionTime covers an election with k3s's timeout of 5 s.
const electionTime = 20 * time.Second

// Peers reaches the nodes of a cluster with its token.
type Peers interface {
	Look(ctx context.Context, own, peerURLs []string) (clusterspec.View, error)
	State(ctx context.Context, peerURL string) (running, serving bool)
	Remove(ctx context.Context, leader clusterspec.Member, id uint64) error
}

// Join is a plan that makes this machine a node of its cluster, and points Kubernetes at it.
//
// It needs no journal: the plan follows from the machine and the cluster, so a repeated or interrupted run
// does what is left. The server itself checks each change of the members again.
type Join struct {
	*Machine
	situation
	Job     Job
	Steps   []Step
	Notes   []string
	Waiting bool // the node will not serve until others have started

	network network
	peers   Peers
	asked   time.Time           // when checkLife last ended
	request *memberfile.Request // of a running recovery
}

// NewJoin inspects the machine and the cluster, and changes nothing.
func NewJoin(ctx context.Context, m *Machine, r JoinRequest, peers func(tokenFile string) Peers) (*Join, error) {
	j := &Join{Machine: m, situation: situation{JoinRequest: r}, Job: JobKeep}
	j.peers = peers(j.tokenFile())
	stored, err := readJournal(os.DirFS(m.Root + "/"))
	if err != nil {
		return nil, err
	}
	if stored.Unfinished {
		return nil, ErrUnfinished.Errorf("a migration has not finished on this machine: see keelson status")
	}
	if err := j.checkNoDatastore(); err != nil {
		return nil, err
	}
	if j.concernsCluster() {
		if err := j.planNode(ctx); err != nil {
			return nil, err
		}
	} else if j.systemctl(ctx, "is-active keelson") != nil {
		return nil, ErrNoCluster.Errorf("this machine belongs to no cluster, and keelson is not running. %s", noClusterHint)
	}
	if stored.Cluster != nil && j.Node.TokenFile != "" {
		j.planOwnFile()
	}
	j.planWiring(ctx)
	return j, nil
}

// concernsCluster is false for a server whose wiring is all that can be repaired.
func (j *Join) concernsCluster() bool {
	asked := len(j.PeerURLs)+len(j.Replace) > 0 || j.Recover || j.Rejoin || j.Moved || j.OwnURL != ""
	lostSettings := exists(j.tokenFile()) && drivers.IsNode(j.DataDir)
	return asked || lostSettings || j.Node.TokenFile != ""
}

func (j *Join) tokenFile() string { return cmp.Or(j.Node.TokenFile, j.Root+tokenFile) }

func (j *Join) planNode(ctx context.Context) (err error) {
	switch {
	case j.Node.InitialCluster+j.Node.DiscoverySRV+j.Node.PeerTLS.CertFile != "":
		return ErrLayout.Errorf("this node has etcd's cluster flags instead of a token: follow docs/cluster.md#with-etcds-flags")
	case j.ConfigFile == "":
		return ErrLayout.Errorf("the keelson service has no configuration file")
	case !exists(j.tokenFile()):
		return ErrNoToken.Errorf("%s is missing: copy it from a member. If there is none, create it with: keelson token > %[1]s", j.tokenFile())
	}
	if err := j.observe(ctx); err != nil {
		return err
	}
	if j.Job, err = j.job(); err != nil {
		return err
	}
	gone, err := j.removals(j.Job)
	if err != nil {
		return err
	}
	if len(gone) < len(j.Replace) {
		j.Notes = append(j.Notes, "--replace names a member that is not on another machine, or no longer exists.")
	}
	j.Waiting = j.Job == JobFound && !j.grows() || j.Job == JobKeep && !j.hasMajority()
	if j.leavesPair(j.Job) {
		j.Notes = append(j.Notes, "A cluster of two nodes stops if either fails, so add the third soon.")
	}
	settings, err := j.settings(ctx)
	if err != nil {
		return err
	}
	if err := j.planSteps(ctx, gone, settings); err != nil || !j.recovers() {
		return err
	}
	return j.checkLife(ctx)
}

func (j *Join) observe(ctx context.Context) (err error) {
	if j.network, err = localNetwork(); err != nil {
		return err
	}
	id, _, _ := raftlog.Identify(j.DataDir) // Look reports damage
	listed, _ := raftlog.Members{Members: drivers.Members(j.DataDir)}.Member(id.Node)
	if j.OwnURL, err = j.chooseOwnURL(ctx, listed.PeerURLs); err != nil {
		return err
	}
	own := []string{j.OwnURL}
	for _, url := range slices.Concat(listed.PeerURLs, j.Node.ListenPeerURLs) {
		if j.network.local(ctx, url) != "" {
			own = append(own, url)
		}
	}
	for began := time.Now(); ; jobs.Sleep(ctx, time.Second) {
		if j.View, err = j.peers.Look(ctx, own, j.targets(ctx)); err != nil {
			return err
		}
		if !j.isChanging() || time.Since(began) > electionTime {
			break
		}
	}
	if slices.ContainsFunc(listed.PeerURLs, func(url string) bool { return j.network.local(ctx, url) == j.OwnURL }) {
		j.Own.PeerURLs = []string{j.OwnURL} // the list may have a name for it
	}
	j.seated = memberfile.IsHere(j.DataDir)
	j.hasData = j.isNode() || j.Damage != nil
	if !j.hasData && !j.Empty {
		revision, err := j.Revision(ctx)
		j.hasData = revision > 1 || err != nil // what cannot be read may be data
	}
	j.readOwnRevision(ctx)
	return nil
}

// settings returns those that have to change. A member that serves at its address keeps what the operator has chosen.
func (j *Join) settings(ctx context.Context) (changed [][2]string, _ error) {
	set := func(key, value, now string) {
		if value != now {
			changed = append(changed, [2]string{key, value})
		}
	}
	isLost := !j.Serving && len(j.PeerURLs) > 0
	if j.Job != JobKeep || j.hasMoved() || isLost || j.Node.TokenFile == "" {
		join := j.joinURLs(ctx)
		if j.Job == JobFound && len(join) != len(j.PeerURLs) {
			return nil, ErrNoAddress.Errorf("--new needs the address of every node once, including this one's, %s", hostOf(j.OwnURL))
		}
		set("join", strings.Join(join, ","), strings.Join(slices.Sorted(slices.Values(j.Node.Join)), ","))
		if now := strings.Join(j.Node.ListenPeerURLs, ","); now != "" {
			set("listen-peer-urls", j.OwnURL, now)
		}
		if now := strings.Join(j.Node.InitialAdvertisePeerURLs, ","); now != "" && j.network.local(ctx, now) != j.OwnURL {
			set("initial-advertise-peer-urls", j.OwnURL, now)
		}
	}
	set("cluster-size", strconv.Itoa(j.size(j.Job, j.Node.ClusterSize)), strconv.Itoa(j.Node.ClusterSize))
	if now := j.Setting("lazy-sync"); now != "0s" { // a cluster does not support it
		set("lazy-sync", "0s", now)
	}
	shared, err := j.sharedSettings()
	if err != nil {
		return nil, err
	}
	changed = append(changed, shared...)
	if len(changed) > 0 || j.Node.TokenFile == "" { // a template may drop it
		set("token-file", j.tokenFile(), "")
	}
	return changed, j.checkStart(changed)
}

// checkStart fails if the service could not work with the changed settings.
func (j *Join) checkStart(changed [][2]string) error {
	if j.Job != JobAdd {
		return j.CheckSettings(changed)
	}
	usesBucket := slices.ContainsFunc(slices.Collect(maps.Values(j.Settings)), objstore.IsS3)
	if usesBucket && j.Settings[clusterspec.HasS3Keys] != "" && !j.HasS3Keys {
		return ErrNoToken.Errorf("this machine lacks the keys of the cluster's bucket: copy %s from a member", s3EnvFile)
	}
	empty := [2]string{"data-dir", filepath.Join(j.DataDir, "none")} // the present data may be damaged
	return j.CheckSettings(append(slices.Clip(changed), empty))
}

// joinURLs returns where the node is to look. It has no other address of this machine, so the node finds its own in it.
func (j *Join) joinURLs(ctx context.Context) []string {
	urls := slices.Clone(j.PeerURLs)
	if j.Job == JobKeep && len(urls) == 0 {
		urls = slices.Clone(j.Node.Join)
	}
	if j.recovers() { // so that the node notices if the old cluster returns
		urls = slices.Concat(urls, j.Node.Join, memberfile.Load(j.DataDir).PeerURLs)
		for _, m := range j.Known {
			if m.ID != j.Own.ID {
				urls = append(urls, m.PeerURLs...)
			}
		}
	}
	for _, m := range j.members(j.isUp) {
		if j.isLed() && !j.isOwn(m) {
			urls = append(urls, m.PeerURLs...)
		}
	}
	urls = slices.DeleteFunc(urls, func(url string) bool { return j.network.leadsHere(ctx, url) })
	return slices.Compact(slices.Sorted(slices.Values(append(urls, j.OwnURL))))
}

// Run carries out the plan, and announces each step.
func (j *Join) Run(ctx context.Context, announce func(string)) error {
	if j.recovers() {
		return j.runRecovery(ctx, announce)
	}
	return runSteps(ctx, j.Steps, announce)
}

// Outcome describes the node after the plan.
func (j *Join) Outcome() string {
	switch {
	case !j.concernsCluster():
		return "Kubernetes on this machine needs no further change."
	case j.grows():
		return "This node serves its data as the cluster's first. The others join it once this command has run there: see keelson status."
	case j.Job == JobFound:
		return "The cluster forms once this command has run on all its nodes. Then check it with keelson status."
	case j.Waiting:
		return fmt.Sprintf("This node waits for %s. Run this command there, and then check the cluster with keelson status.\n"+
			"If those nodes are lost for good, run keelson join --recover here.", labels(j.members(j.isAbsent)))
	case j.Job == JobKeep, j.Job == JobAdd:
		return "This node is a member of the cluster, at " + j.OwnURL + "."
	}
	return "This node serves alone. To add each further node, run this there: keelson join --rejoin " + shellquote.Word(j.OwnURL)
}
