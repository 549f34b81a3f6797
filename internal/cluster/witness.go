package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// The nodes use the witness in the cluster's configuration, whatever their flags say. --witness
// only asks the leader to change that configuration, and counts only if both nodes have the same
// value. So a flag that is forgotten, left on or mistyped on one node changes nothing.
//
//	voting nodes   the leader
//	one            removes the witness, unless a learner is about to become the second
//	two            adds, replaces or removes it; first the peer must read a new record
//	three          has removed it before the third got a vote (raftlog)

const (
	witnessService = "keelson.witness.v1.Witness"

	// witnessRetry is the time between attempts while the witness cannot be used or added.
	witnessRetry = 2 * time.Second

	// witnessCallTimeout limits one attempt, with its calls to the storage and to the peer.
	witnessCallTimeout = 30 * time.Second
)

// witnessInterval is the time between tests of a usable witness. Tests change it.
var witnessInterval = time.Minute

// witnessKeeper tests the witness, and changes it.
type witnessKeeper struct {
	node    *Node
	bucket  func() *witnessbucket.Bucket // at --witness
	problem atomic.Pointer[string]       // why the leader cannot make the change that --witness asks for
	late    atomic.Bool                  // keelson status could not wait for the witness, so run reads it

	// The following belong to run.
	checked   uint64 // the witness that this process has read
	checkedAt time.Time
	listened  time.Time      // when it last looked for a question
	probed    bool           // as the only member, this process has tested --witness
	candidate witness.Member // created, and not added yet; attempts reuse it
}

// witnessQuestion is what a leader asks its peer before it changes the witness.
type witnessQuestion struct {
	Location string `json:"location"`     // the leader's --witness
	ID       uint64 `json:"id,omitempty"` // a record there that the peer must be able to read
}

// serve answers the leader. This node accesses no location but that of its own flag.
func (k *witnessKeeper) serve(s grpc.ServiceRegistrar) {
	n := k.node
	k.bucket = sync.OnceValue(func() *witnessbucket.Bucket { return witnessbucket.Open(n.set.Witness, n.set.s3) })
	agree := func(ctx context.Context, q witnessQuestion) (_ struct{}, err error) {
		switch {
		case n.set.Witness == "":
			err = errors.New("it was started without --witness: restart it with the same value")
		case n.set.Witness != q.Location:
			err = fmt.Errorf("it has --witness=%s: give both nodes the same value", n.set.Witness)
		case q.ID != 0:
			_, err = witness.NewStore(k.bucket(), n.id.Cluster, q.ID).Read(ctx)
		}
		return struct{}{}, err
	}
	raftpeer.Serve(s, witnessService, raftpeer.Method("Agree", agree))
}

// askPeer returns nil if peer has the same --witness, and can read record id there unless that is 0.
func (k *witnessKeeper) askPeer(ctx context.Context, peer clusterspec.Member, id uint64) error {
	n := k.node
	conn := n.peers.Conn(peer.ID)
	if conn == nil {
		return errors.New("this node is not connected to the other one")
	}
	err := raftpeer.Invoke(ctx, conn, "/"+witnessService+"/Agree", witnessQuestion{Location: n.set.Witness, ID: id}, nil)
	name := cmp.Or(peer.Name, fmt.Sprintf("%x", peer.ID))
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return nil
	case codes.Unimplemented:
		return fmt.Errorf("node %s: its keelson is too old for a witness: upgrade it", name)
	default:
		return fmt.Errorf("node %s: %s", name, s.Message())
	}
}

// run tests the witness regularly, and more often while that fails. On the leader it also
// makes the changes that the members and the flags call for.
func (k *witnessKeeper) run(ctx context.Context) {
	n := k.node
	for {
		pause := n.set.HeartbeatInterval
		trying, cancel := context.WithTimeout(ctx, witnessCallTimeout)
		log := n.newest()
		state := k.read(trying, log)
		err := k.change(trying, log, state)
		if state.Err == nil && n.set.namesWitness() && log.Status().Leads { // also if the witness has no vote
			k.answer(trying, n.self)
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			k.problem.Store(nil)
		} else if old := k.problem.Swap(new(err.Error())); old == nil || *old != err.Error() {
			n.log.WithError(err).WithField("witness", n.set.Witness).Warn("cannot change the cluster's witness yet; trying again")
		}
		if err != nil || state.Err != nil || n.set.Witness == "" && state.ID == 0 {
			pause = witnessRetry
		}
		if !jobs.Sleep(ctx, pause) {
			return
		}
	}
}

// answer shows keelson join --recover on a machine that is cut off that self leads.
func (k *witnessKeeper) answer(ctx context.Context, self clusterspec.Member) {
	if time.Since(k.listened) < witnessbucket.AnswerInterval {
		return
	}
	k.listened = time.Now()
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	_ = k.bucket().Answer(ctx, self.Name) // read reports storage that fails
}

// read returns the witness's state. It tests reading and writing if the witness is new to this
// process, or if the last access is old, has failed or was given up.
func (k *witnessKeeper) read(ctx context.Context, log *raftlog.Log) witness.State {
	n := k.node
	state := log.WitnessState(ctx, false)
	isNew := state.ID != k.checked
	if state.ID == 0 || !isNew && time.Since(k.checkedAt) < witnessInterval && state.Err == nil && !k.late.Swap(false) {
		return state
	}
	if isNew {
		logger := n.log.WithField("witness", state.Location)
		if n.set.Witness != state.Location {
			logger.WithField("flag", n.set.Witness).Warn("this node uses the cluster's witness, although --witness does not name it: the witness changes only when both nodes have the same new value")
		}
		if witnessbucket.IsLocal(ctx, state.Location) {
			logger.Warn("the witness is on this machine's own disk, which is only good for trying it out: use a bucket, or a share on a third machine")
		}
	}
	state = log.WitnessState(ctx, true)
	k.checked, k.checkedAt = state.ID, time.Now()
	if isNew && witnessbucket.IsSeaweedFS(state.Location) {
		n.log.WithField("witness", state.Location).Warn(health.SeaweedWitness)
	}
	return state
}

// change makes the change that the table above calls for, if this node leads.
func (k *witnessKeeper) change(ctx context.Context, log *raftlog.Log, state witness.State) error {
	n := k.node
	if !log.Status().Leads || n.WaitsFor() != "" { // a node that is not ready may not know the members
		return nil
	}
	voters, want := n.voters(), n.set.Witness
	lost := errors.Is(state.Err, witness.ErrMissing) || errors.Is(state.Err, witness.ErrDamaged)
	switch {
	case len(log.Members().Members) == 1:
		if !k.probed && state.ID == 0 {
			k.probed = true
			if err := n.probeWitness(ctx); err != nil {
				n.log.WithError(err).WithField("witness", want).Warn("cannot use --witness: until that is fixed, a second node adds no failover")
			}
		}
		return log.RemoveWitness(ctx)
	case len(voters) != 2 || want == "" || want == cmp.Or(state.Location, witness.None) && !lost:
		return nil
	}
	peer := without(voters, n.id.Node)[0]
	if err := k.askPeer(ctx, peer, 0); err != nil {
		return err
	}
	if want == witness.None {
		return log.RemoveWitness(ctx)
	}
	next, err := k.next(ctx, log)
	if err == nil {
		if err = k.askPeer(ctx, peer, next.ID); err != nil && lost && want == state.Location {
			// The peer misses a record that this node may have written into a bare mount point.
			err = fmt.Errorf("this node cannot read the witness's record, and the other node cannot read its replacement: check this node's access first: %w", err)
		}
	}
	if err == nil {
		err = log.RemoveWitness(ctx)
	}
	if err != nil {
		return err
	}
	k.candidate = witness.Member{} // from here on it may have been a voter
	return log.AddWitness(ctx, next)
}

// next returns a witness at --witness whose record exists and has never had a vote.
func (k *witnessKeeper) next(ctx context.Context, log *raftlog.Log) (witness.Member, error) {
	n := k.node
	if m := k.candidate; m.ID != 0 {
		if _, err := witness.NewStore(k.bucket(), n.id.Cluster, m.ID).Read(ctx); !errors.Is(err, witness.ErrMissing) {
			return m, err
		}
	}
	if err := k.bucket().CheckAtomic(ctx); err != nil {
		return witness.Member{}, err
	}
	m, err := log.CreateWitness(ctx, n.set.Witness)
	k.candidate = m // also after an error, which may have left a record
	return m, err
}

// usableWitnesses is 1 if the cluster has a witness that this node can count on, and otherwise 0.
func usableWitnesses(log *raftlog.Log) int {
	if s := log.WitnessState(context.Background(), false); s.ID != 0 && (s.Err == nil || s.Alone) {
		return 1
	}
	return 0
}

// witnessMetrics exist on a node whose cluster has a witness, or should have one.
type witnessMetrics struct{ *Node }

var (
	witnessUsable = prometheus.NewDesc("keelson_witness_usable",
		"1 if the cluster has a witness and this node's last access to the witness succeeded.", nil, nil)
	witnessAlone = prometheus.NewDesc("keelson_witness_running_alone",
		"Whether this node of a two-node cluster is serving without the other node. If so, new writes have only one copy, and there is no failover.", nil, nil)
)

// Describe implements prometheus.Collector.
func (witnessMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- witnessUsable
	ch <- witnessAlone
}

// Collect implements prometheus.Collector.
func (n witnessMetrics) Collect(ch chan<- prometheus.Metric) {
	s := n.newest().WitnessState(context.Background(), false)
	if s.ID == 0 && !n.wantsWitness() {
		return
	}
	for desc, is := range map[*prometheus.Desc]bool{witnessUsable: s.ID != 0 && s.Err == nil, witnessAlone: s.Alone} {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, truth(is))
	}
}

func (c *settings) namesWitness() bool { return c.Witness != "" && c.Witness != witness.None }

func (n *Node) wantsWitness() bool { return n.set.namesWitness() && len(n.voters()) == 2 }

// probeWitness tests the storage at --witness, if there is one, before the cluster needs it.
func (n *Node) probeWitness(ctx context.Context) error {
	if !n.set.namesWitness() {
		return nil
	}
	return n.witness.bucket().Probe(ctx)
}

// CheckWitness reads the witness's record, for keelson status. If the cluster lacks the witness
// that this node asks for, the result has its location and no ID. A lone node reports only a
// witness that it could not use.
func (n *Node) CheckWitness(ctx context.Context) witness.State {
	s := n.newest().WitnessState(ctx, true)
	if s.Err != nil && ctx.Err() != nil {
		n.witness.late.Store(true)
		known := n.newest().WitnessState(ctx, false).Err
		s.Late, s.Err = known == nil, cmp.Or(known, s.Err)
	}
	s.OwnDisk = s.ID != 0 && s.Err == nil && witnessbucket.IsLocal(ctx, s.Location)
	s.SeaweedFS = witnessbucket.IsSeaweedFS(s.Location)
	s.Loopback = witnessbucket.IsLoopback(s.Location, n.set.s3)
	if s.ID != 0 && n.set.Witness != s.Location {
		s.Wanted = n.set.Witness
		if problem := n.witness.problem.Load(); problem != nil {
			s.ChangeErr = *problem
		}
	}
	if s.ID == 0 && n.wantsWitness() {
		s.Location = n.set.Witness
		if problem := n.witness.problem.Load(); problem != nil {
			s.Err = errors.New(*problem)
		}
	} else if s.ID == 0 && len(n.voters()) == 1 {
		if s.Err = n.probeWitness(ctx); s.Err != nil {
			s.Location = n.set.Witness
		}
	}
	return s
}
