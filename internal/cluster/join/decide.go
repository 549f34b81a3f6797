package join

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
)

// The refusals of New. Each comes with its advice.
const (
	ErrNoToken     advice.Code = "no-token"
	ErrNoFile      advice.Code = "no-file"
	ErrNoAddress   advice.Code = "no-address"
	ErrNoCluster   advice.Code = "no-cluster-answers"
	ErrNoMajority  advice.Code = "no-majority"
	ErrTwoClusters advice.Code = "two-clusters"
	ErrOwnData     advice.Code = "own-data"
	ErrCopy        advice.Code = "copy-of-a-member"
	ErrMemberDown  advice.Code = "member-down"
	ErrMemberUp    advice.Code = "member-up"
	ErrAlive       advice.Code = "cluster-alive"
	ErrSurvivor    advice.Code = "other-survivor"
	ErrOldList     advice.Code = "outdated-list"
	ErrRetired     advice.Code = "retired"
)

// Request is what the operator asks of keelson join.
type Request struct {
	PeerURLs []string // where to look
	OwnURL   string   // empty to choose one
	Replace  []string // members that are gone for good

	New, Recover bool
	Rejoin       bool // this machine's data may be set aside
	Moved        bool // this machine's data is a member's original

	RestoreArgs []string // for keelson restore
	Backup      string   // the location among them, if any
}

// Job is what keelson join does with this machine's node. The values are output.
type Job string

// The jobs.
const (
	JobKeep    Job = "keep"    // it is a member, perhaps at a new address
	JobAdd     Job = "add"     // it joins without data
	JobFound   Job = "found"   // it forms a cluster: at once if it has data, or else together with others
	JobForce   Job = "force"   // it continues without the other members
	JobRestore Job = "restore" // it starts a cluster from a backup
	JobResume  Job = "resume"  // it starts a cluster from a single server's data, as after a restore
)

// situation is all that decides a job. Its methods are pure.
type situation struct {
	Request
	clusterspec.View
	hasData bool // of any kind
	seated  bool // the member has last run on this machine

	retired string // why its cluster has said that it stays out for good

	roster roster.Roster  // the leader's
	list   roster.Listing // of New
}

func (s situation) isNode() bool { return s.Own.ID != 0 }
func (s situation) isLed() bool  { return s.Leader.ID != 0 }

func (s situation) isUp(m clusterspec.Member) bool { return slices.Contains(s.Up, m.ID) }

func (s situation) isOwn(m clusterspec.Member) bool {
	return m.ID == s.Own.ID && !s.Foreign && s.Original == ""
}

func (s situation) isHere(m clusterspec.Member) bool { return slices.Contains(m.PeerURLs, s.OwnURL) }

func (s situation) hasMoved() bool { return len(s.Own.PeerURLs) > 0 && !s.isHere(s.Own) }

// hasLeft reports whether the cluster has removed this machine's member, and so has all its writes. A recovery proves no such thing.
func (s situation) hasLeft() bool {
	m := s.roster.Machine(s.Own.ID)
	return m.Left != "" && !m.Diverged && !s.Foreign
}

// listed returns the best list of the members.
func (s situation) listed() []clusterspec.Member {
	if s.Members == nil {
		return s.Known
	}
	return s.Members
}

func (s situation) members(keep func(clusterspec.Member) bool) []clusterspec.Member {
	return slices.DeleteFunc(slices.Clone(s.listed()), func(m clusterspec.Member) bool { return !keep(m) })
}

func isVoter(m clusterspec.Member) bool { return !m.Learner }

func (s situation) isAbsent(m clusterspec.Member) bool {
	return isVoter(m) && !s.isUp(m) && !s.isOwn(m)
}

// hasMajority reports whether the cluster works once this machine's member runs.
func (s situation) hasMajority() bool {
	return s.isLed() || 2*len(s.members(s.isAbsent)) < len(s.members(isVoter))
}

// answering reports whether a majority of the voters is running.
func (s situation) answering() bool {
	running := s.members(func(m clusterspec.Member) bool {
		runsHere := s.isOwn(m) && s.Running
		return isVoter(m) && (s.isUp(m) || runsHere)
	})
	return 2*len(running) > len(s.members(isVoter))
}

// isChanging reports whether a leader is about to come or go, or a node is just joining.
func (s situation) isChanging() bool {
	joining := s.members(func(m clusterspec.Member) bool { return m.Learner && !s.isUp(m) && !s.isHere(m) })
	joined := s.Serving && len(s.members(s.isOwn)) > 0
	catchesUp := s.Running && s.isLed() && !joined
	mayBeStarting := s.New && !s.isNode() && s.Doubt != nil // the first node opens its data before it answers
	return s.isLed() != s.answering() || len(joining) > 0 || catchesUp || mayBeStarting
}

// leavesPair reports whether the job ends with two nodes that depend on each other.
func (s situation) leavesPair(job Job) bool {
	others := s.members(func(m clusterspec.Member) bool { return !s.isHere(m) })
	return job == JobAdd && len(others) == 1 && s.Settings["witness"] == ""
}

func (s situation) job() (Job, error) {
	wasRemoved := s.isLed() && len(s.members(s.isOwn)) == 0
	serves := s.Serving && (s.isLed() || !s.Recover) // a member without a vote is slow to forget a leader that has lost power
	switch {
	case s.Split != nil:
		return "", ErrTwoClusters.Errorf("%s belong to different clusters: stop keelson on all nodes of the one to give up%s",
			strings.Join(s.Split, " and "), s.writes())
	case s.Rejoin && !s.reachesNamed():
		return "", s.errNotNamed()
	case serves && !s.Foreign && s.Original == "" && !wasRemoved:
		return JobKeep, nil
	case s.Rejoin, s.hasLeft():
		return JobAdd, s.checkLeader()
	case s.Recover && s.retired != "":
		return "", ErrRetired.Errorf("this machine is retired, because %s, so it lacks all later writes. Run this command on a member, "+
			"or on a new machine. If nothing else has the data, see docs/cluster-recovery.md#force-a-survivor", s.retired)
	case s.Original != "":
		return "", ErrCopy.Errorf("this machine has a copy of the data of %s, which runs at %s. %s", label(s.Own), s.Original, rejoinHint)
	case s.Damage != nil:
		return "", ErrOwnData.Errorf("%s\nIf the other nodes serve, add --rejoin. Otherwise see docs/cluster-recovery.md#a-damaged-node",
			advice.Cause(s.Damage))
	case s.Foreign, s.hasData && !s.isNode() && len(s.Up) > 0:
		return "", ErrOwnData.Errorf("this machine has other data than the cluster of %s. %s. "+
			"To keep this machine's data instead, stop keelson on those nodes%s", labels(s.members(s.isUp)), rejoinHint, s.writes())
	case wasRemoved && s.isNode():
		return "", ErrOwnData.Errorf("%s was removed from the cluster, which continues on %s. If that was a recovery, "+
			"this machine's data may have writes that the cluster lacks. %s. To keep it instead, see docs/cluster-recovery.md#undo-a-recovery%s",
			label(s.Own), labels(s.members(s.isUp)), rejoinHint, s.writes())
	case s.isLed() && !s.isNode():
		return JobAdd, nil
	case s.isNode():
		return s.jobOfMember()
	case len(s.Up) > 0:
		return "", s.checkLeader()
	}
	return s.jobWithoutCluster()
}

const rejoinHint = "To set it aside and join as a new node, add --rejoin"

// writes returns a further line that says which side has which writes, if there are two.
func (s situation) writes() string {
	if s.Sides[0].Revision == 0 && s.Sides[0].Recovery == nil || s.Sides[1].Name == "" {
		return ""
	}
	return "\n" + printable.Line(clusterspec.Writes(s.Sides[0], s.Sides[1]))
}

// reachesNamed reports whether the cluster that answers is the one at the typed addresses. The settings and the data
// name further addresses, at which another cluster may answer.
func (s situation) reachesNamed() bool {
	others := slices.DeleteFunc(slices.Clone(s.PeerURLs), func(url string) bool { return url == s.OwnURL })
	if len(others) == 0 {
		namesOwnCluster := len(s.PeerURLs) > 0 && s.Serving
		return !namesOwnCluster || !s.Foreign
	}
	return slices.ContainsFunc(others, func(url string) bool { return slices.Contains(s.Reached, strings.TrimPrefix(url, "https://")) })
}

func (s situation) errNotNamed() error {
	if !s.isLed() {
		return s.checkLeader()
	}
	return ErrNoCluster.Errorf("%s does not answer as a member of the only cluster that this machine could join, that of %s. "+
		"Name a running member of the cluster to keep", strings.Join(s.PeerURLs, ", "), strings.Join(s.Leader.PeerURLs, ","))
}

func errAlive(evidence string) error {
	return ErrAlive.Errorf("the cluster is alive: %s. A recovery would split it, so repair the network to its nodes instead. "+
		"To give that cluster up, with its newer writes, first stop keelson on all its nodes", evidence)
}

func (s situation) jobOfMember() (Job, error) {
	switch forces := s.Recover && !s.hasMajority(); {
	case forces && s.Follower != "":
		return "", errAlive(printable.Line(s.Follower) + " has a leader and a majority")
	case forces && len(s.Newer) > 0:
		return "", ErrSurvivor.Errorf("%s has newer data than this node: run this command there", printable.Line(s.Newer[0]))
	case forces && len(s.Known) == 0:
		return "", ErrSurvivor.Errorf("this node has never received the cluster's data: use another node, or run keelson restore first")
	case s.hasMoved() && !s.seated && !s.Moved:
		return "", ErrCopy.Errorf("this machine has the data of %s, but not its address, and may be a copy. %s. "+
			"If this is the member's original disk, add --moved instead", label(s.Own), rejoinHint)
	case forces:
		return JobForce, s.checkSilence()
	}
	return JobKeep, nil
}

// jobWithoutCluster is job for a machine that is no member, and finds none.
func (s situation) jobWithoutCluster() (Job, error) {
	switch {
	case s.New:
		return JobFound, s.checkSilence()
	case s.Recover && s.hasData:
		return JobResume, s.checkSilence()
	case s.Recover:
		return JobRestore, s.checkSilence()
	}
	return "", s.checkLeader()
}

func (s situation) checkSilence() error {
	if s.Doubt == nil {
		return nil
	}
	return ErrSurvivor.Errorf("%w\nA member may be running there: correct the token, or stop that process", s.Doubt)
}

func (s situation) checkLeader() error {
	switch {
	case s.isLed():
		return nil
	case len(s.members(s.isUp)) > 0:
		return s.errNoMajority()
	case s.Failure != nil:
		return ErrNoCluster.Errorf("no member of a cluster answers: %w\n%s", s.Failure, noClusterHint)
	}
	return ErrNoCluster.Errorf("no member of a cluster answers. %s", noClusterHint)
}

const noClusterHint = "Give the address of a running member. If all are lost, use --recover. " +
	"To start a cluster or grow a single server, run keelson join --new with all addresses on each machine"

func (s situation) errNoMajority() error {
	down := s.members(func(m clusterspec.Member) bool { return !s.isUp(m) })
	if s.answering() {
		return ErrNoMajority.Errorf("the cluster has no leader: try again, or see keelson status on %s", labels(s.members(s.isUp)))
	}
	return ErrNoMajority.Errorf("the cluster has no leader without %s. Start those nodes, or give their new addresses. "+
		"If they are lost for good, run keelson join --recover on %s only", labels(down), label(s.members(s.isUp)[0]))
}

// removals returns the present or former members that --replace names, and those that a new node replaces by its list.
// A node that has joined tolerates unknown names, so that the command can be repeated after their records are lost.
func (s situation) removals(job Job) (gone []clusterspec.Member, notes []string, _ error) {
	if job == JobAdd {
		gone = slices.DeleteFunc(slices.Clone(s.list.Surplus), s.isUp)
	}
	for _, word := range s.Replace {
		m, err := s.roster.Find(s.listed(), word, true)
		switch {
		case errors.Is(err, roster.ErrReused), err != nil && job != JobAdd:
			notes = append(notes, fmt.Sprintf("--replace has no effect: %s.", err))
		case err != nil:
			return nil, nil, fmt.Errorf("--replace: %w. Correct the name, or omit the flag", err)
		case m.Left != roster.Declared && (m.ID != s.Own.ID || job == JobAdd):
			gone = append(gone, clusterspec.Member{ID: m.ID, Name: m.Label()})
		}
	}
	slices.SortFunc(gone, func(a, b clusterspec.Member) int { return cmp.Compare(a.ID, b.ID) })
	gone = slices.CompactFunc(gone, func(a, b clusterspec.Member) bool { return a.ID == b.ID })
	return gone, notes, s.checkRemovals(job, gone)
}

func hasID(members []clusterspec.Member, id uint64) bool {
	return slices.ContainsFunc(members, func(m clusterspec.Member) bool { return m.ID == id })
}

// checkRemovals returns why the job cannot succeed without the members that are gone.
func (s situation) checkRemovals(job Job, gone []clusterspec.Member) error {
	isGone := func(m clusterspec.Member) bool { return hasID(gone, m.ID) }
	if i := slices.IndexFunc(gone, s.isUp); i >= 0 {
		return ErrMemberUp.Errorf("%s is running. Join without --replace, and then delete its Node and switch it off", label(gone[i]))
	}
	if len(gone) > 0 && !s.isLed() {
		return s.checkLeader()
	}
	if job != JobAdd {
		return nil
	}
	if unknown := slices.DeleteFunc(slices.Clone(s.list.Unknown), isGone); len(unknown) > 0 {
		return ErrOldList.Errorf("%s", outdated(unknown))
	}
	blocking := s.members(func(m clusterspec.Member) bool { return !isGone(m) && !s.isHere(m) && !s.isUp(m) })
	voters := s.members(func(m clusterspec.Member) bool { return isVoter(m) && !isGone(m) })
	takesOver := len(s.members(s.isHere)) > 0
	pilesUp := clusterspec.PilesUp(len(voters), len(blocking)) || len(voters) == 2 // beside a witness, a third vote needs both
	for _, m := range blocking {
		if m.Learner || pilesUp && !takesOver {
			return ErrMemberDown.Errorf("%s is down. Start it, or if it is gone for good, add --replace=%s",
				label(m), shellquote.Word(s.roster.Word(s.listed(), m)))
		}
	}
	return nil
}

func hostOf(peerURL string) string {
	u, err := url.Parse(peerURL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

func label(m clusterspec.Member) string {
	return printable.Line(cmp.Or(m.Name, fmt.Sprintf("%x", m.ID)))
}

func labels(members []clusterspec.Member) string {
	var all []string
	for _, m := range members {
		all = append(all, label(m))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
