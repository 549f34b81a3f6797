package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// The gRPC method that returns a Report. Its request is a BoolValue, which is true to leave
// out the other servers. Its response is a BytesValue with JSON.
const (
	Service = "keelson.health.v1.Health"
	Method  = "/" + Service + "/Report"

	// UserKey and PasswordKey are metadata. They replace a login, which needs a majority.
	UserKey     = "keelson-user-bin"
	PasswordKey = "keelson-password-bin"
)

// maxWait limits a report whose client sets no deadline, or a distant one.
const maxWait = 30 * time.Second

// Ask requests a report. If alone is set, the server reports only on itself.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, alone bool) (*Report, error) {
	resp, r := new(wrapperspb.BytesValue), new(Report)
	if err := conn.Invoke(ctx, Method, wrapperspb.Bool(alone), resp); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(resp.Value, r); err != nil {
		return nil, fmt.Errorf("the server's report cannot be read: %w", err)
	}
	if r.Node(r.Via) == nil {
		return nil, errors.New("the server's report leaves out the server itself")
	}
	return r, nil
}

const noWitnessKey = "keelson-no-witness"

// WithoutWitness makes Ask request a report for which no node tests the witness, since that test writes.
func WithoutWitness(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, noWitnessKey, "true")
}

// periodicKey marks a report for a Monitor, for which a recent test of the witness is enough.
const periodicKey = "keelson-periodic"

// share returns a context for a step that may take a fraction of the time that is left.
func share(ctx context.Context, fraction float64) (context.Context, context.CancelFunc) {
	left := maxWait
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return context.WithTimeout(ctx, time.Duration(fraction*float64(left)))
}

// Reporter gathers the facts on a server.
type Reporter struct {
	Datastore  string
	ClusterID  func() uint64
	DataName   func() string // driver.Log.Name without I/O, or "" while it is unknown; may be nil
	Self       Node          // its ID, name, URLs and role
	Metrics    prometheus.Gatherer
	Fence      func(context.Context) error   // of a linearizable read
	CheckFiles func() error                  // loads the certificate and token files; may be nil
	Refusal    func(peerURLs []string) error // of its certificates by others; may be nil
	NextBackup func(after time.Time) time.Time
	Describe   func(*Node)        // adds Protection, Archive and the backups' locations; may be nil
	Protection func() *Protection // does no I/O; may be nil
	Progress   func() Progress    // may be nil
	Dirs       []string           // that hold its data; may be empty strings

	APIServers func() (seen []APIServer, justStarted bool) // may be nil

	Acknowledge func(context.Context) // clears the notices of Origin, and an alarm NOSPACE that would stay

	// Only in a cluster. Conn returns nil for a member without a usable peer URL.
	Members     func() []*pb.Member
	Conn        func(id uint64) *grpc.ClientConn
	Witness     func(context.Context) witness.State
	TokenIDs    func() []string // nil without TLS between the nodes
	LostIssuer  func() bool     // the same
	WALDisk     func() *Disk    // nil without --wal-dir
	Membership  func() clusterspec.Membership
	Rival       func() string
	RivalWrites func(context.Context) string
	History     func() uint64
	Claims      func() (removed []uint64, known bool)
	MovedTo     func() []string
	Earlier     func() *Origin                       // for the other nodes' AskEarlier
	witnessed   atomic.Pointer[witnessTest]          // the latest
	peersHad    atomic.Pointer[[]protection.Setting] // in the last report, for PeerProtection

	// Only on a shared database.
	Roster     func() driver.Roster
	WriteError func() error      // of the latest write, if that was recent
	ReadError  func() error      // see driver.Roster
	LostWrites func() *time.Time // see Node.LostWrites
	TakenBack  func() *time.Time // see Node.TakenBack
	sighted    atomic.Pointer[sighting]

	// Digest describes this instance's keys at a revision, or at the current one for 0. It returns nil if it lacks that revision.
	Digest func(ctx context.Context, revision int64) *Digest
}

// Report returns the facts as JSON, before ctx's deadline whatever the others do. If user is not
// empty, the report names no other user.
func (p *Reporter) Report(ctx context.Context, alone bool, user string) ([]byte, error) {
	r, err := p.gather(ctx, alone, user)
	if err != nil {
		return nil, err
	}
	return json.Marshal(r)
}

// Judge returns the report that keelson status would print.
func (p *Reporter) Judge(ctx context.Context) *Report {
	r, err := p.gather(metadata.NewIncomingContext(ctx, metadata.Pairs(periodicKey, "true")), false, "")
	if err != nil {
		r = new(Report)
		r.add(CodeUnchecked, nil, "The server cannot check itself: "+describe(err)+".", "Run keelson status.").Unknown = true
	}
	r.Judge()
	return r
}

// relayed reports whether a request has a key, and returns a context that passes it on to the other nodes.
func relayed(ctx context.Context, key string) (context.Context, bool) {
	if len(metadata.ValueFromIncomingContext(ctx, key)) == 0 {
		return ctx, false
	}
	return metadata.AppendToOutgoingContext(ctx, key, "true"), true
}

func (p *Reporter) gather(ctx context.Context, alone bool, user string) (*Report, error) {
	ctx, cancel := share(ctx, 0.8)
	defer cancel()
	r := Report{Time: time.Now().UTC(), Datastore: p.Datastore, ClusterID: FormatID(p.ClusterID()), Via: p.Self.ID}
	self := p.Self
	if len(metadata.ValueFromIncomingContext(ctx, settingsOnlyKey)) > 0 {
		p.addAPIServers(&self)
		if p.Protection != nil {
			self.Protection = p.Protection()
		}
		if p.Earlier != nil && user == "" {
			self.Origin = p.Earlier()
		}
		r.Nodes = []Node{self}
		return &r, nil
	}
	ctx, err := p.acknowledge(ctx, user)
	if err != nil {
		return nil, err
	}
	ctx, noWitness := relayed(ctx, noWitnessKey)
	ctx, periodic := relayed(ctx, periodicKey)
	p.addProgress(&self) // first, because a large answer can break a bad link
	var asking sync.WaitGroup
	if p.Members != nil {
		members := p.Members()
		r.Nodes = make([]Node, 0, len(members)+1) // the goroutines point into it
		for _, m := range members {
			if n := Member(m); n.ID == self.ID {
				self.Role, self.PeerURLs = n.Role, n.PeerURLs
				if n.Name != "" { // a node may have published its host name in place of the default
					self.Name = n.Name
				}
			} else if !alone {
				r.Nodes = append(r.Nodes, n)
				peer := &r.Nodes[len(r.Nodes)-1]
				asking.Go(func() { askPeer(ctx, p.Conn(m.ID), peer, members) })
			}
		}
	}
	reading, stop := share(ctx, 0.8) // leaves time for the roster
	defer stop()
	var w witness.State
	if p.Witness != nil && !noWitness {
		asking.Go(func() { w = p.testWitness(reading, periodic) })
	}
	p.addMembership(reading, &self)
	self.TimeRead(reading, p.fence)
	if p.Roster != nil && self.Serving { // before the metrics, which it updates
		addLogin(reading, &r, &self, p.Roster())
	}
	metrics, err := p.read(&self)
	asking.Wait()
	self.Witness = witnessOf(w)
	if p.Members != nil {
		self.Unreachable = p.unreachable()
		if had := settingsOf(r.Nodes); had != nil {
			p.peersHad.Store(&had)
		}
	}
	if err != nil {
		return nil, err
	}
	if p.Roster != nil {
		p.addInstances(ctx, &r, &self)
	}
	if r.Nodes = append(r.Nodes, self); !alone {
		r.Users = metrics.usages(user)
	}
	r.SiteID = p.siteID(self.Origin)
	if user != "" {
		r.hideLocations()
	}
	return &r, nil
}

// addMembership adds the facts that only a node of a cluster has.
func (p *Reporter) addMembership(ctx context.Context, n *Node) {
	if p.TokenIDs != nil {
		n.TokenIDs = p.TokenIDs()
	}
	if p.Membership != nil {
		m := p.Membership()
		n.ClusterSize, n.SizeSetting, n.KubeNode = m.Size, m.Setting, m.Node
		n.Newest, n.Ambiguous, n.Departures, n.KeptOut = m.Newest, m.Ambiguous, m.Notes, m.KeptOut
		n.Rival, n.History, n.MovedTo = p.Rival(), p.History(), p.MovedTo()
	}
	if p.RivalWrites != nil {
		n.RivalWrites = p.RivalWrites(ctx)
	}
}

func (p *Reporter) addProgress(n *Node) {
	if p.Progress != nil {
		n.Progress = p.Progress()
	}
}

// fence is Fence with the cause of a timeout: a log retries for longer than a report may take.
func (p *Reporter) fence(ctx context.Context) error {
	began := time.Now()
	err := p.Fence(ctx)
	if err != nil && ctx.Err() != nil && p.Roster != nil {
		if cause := p.Roster().Retried(began); cause != nil {
			return errors.New(strings.Join(strings.Fields(cause.Error()), " ")) // pgx uses a line for each attempt
		}
	}
	return err
}

func (p *Reporter) metrics() (Metrics, error) {
	families, err := p.Metrics.Gather()
	if err != nil {
		return nil, fmt.Errorf("gather the metrics: %w", err)
	}
	m := make(Metrics, len(families))
	for _, f := range families {
		m[f.GetName()] = f
	}
	return m, nil
}

// read adds this server's facts to n.
func (p *Reporter) read(n *Node) (Metrics, error) {
	m, err := p.metrics()
	if err != nil {
		return nil, err
	}
	n.ReadMetrics(m)
	n.State, n.Complete = Up, true
	p.addAPIServers(n)
	if p.Describe != nil {
		p.Describe(n)
	}
	if p.CheckFiles != nil {
		if err := p.CheckFiles(); err != nil {
			n.FilesError = err.Error()
		}
	}
	if p.Refusal != nil {
		if err := p.Refusal(n.PeerURLs); err != nil {
			n.Refused = err.Error()
		}
	}
	n.LostIssuer = p.LostIssuer != nil && p.LostIssuer()
	if p.WriteError != nil {
		if err := p.WriteError(); err != nil {
			n.WriteError = describe(err)
		}
	}
	if p.ReadError != nil {
		if err := p.ReadError(); err != nil {
			n.ReadError = describe(err)
		}
	}
	if p.Roster != nil {
		if ahead := p.Roster().ClockAhead(); ahead != nil {
			n.ClockAheadSeconds = new(ahead.Seconds())
		}
	}
	if p.LostWrites != nil {
		n.LostWrites = p.LostWrites()
	}
	if p.TakenBack != nil {
		n.TakenBack = p.TakenBack()
	}
	if p.WALDisk != nil {
		n.WALDisk = p.WALDisk()
	}
	if i := slices.IndexFunc(p.Dirs, lacksInodes); i >= 0 {
		n.NoInodes = p.Dirs[i]
	}
	n.MemoryNeeded, n.MemoryAllowed = MemoryNeeded.Load(), MemoryAllowed.Load()
	if b := n.Backup; b != nil && !b.Last.IsZero() {
		b.Due = p.NextBackup(b.Last.Local()).UTC()
	}
	return m, nil
}

// TimeRead records the result of a linearizable read.
func (n *Node) TimeRead(ctx context.Context, read func(context.Context) error) {
	began := time.Now()
	if err := read(ctx); err != nil {
		n.Error = describe(err)
		return
	}
	n.Serving, n.ReadSeconds = true, time.Since(began).Seconds()
}

// AsNode says that the caller on a peer port is a node, not a user, as package server encodes it in every release.
func AsNode(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "keelson-caller-bin", "\x02")
}

// askPeer fills in a member's facts over the peer port.
func askPeer(ctx context.Context, conn *grpc.ClientConn, n *Node, members []*pb.Member) {
	if conn == nil {
		n.State, n.Error = Down, "its peer URL cannot be used"
		return
	}
	ctx = AsNode(ctx)
	r, err := Ask(ctx, conn, true)
	switch {
	case status.Code(err) == codes.Unimplemented:
		err = askOlderPeer(ctx, conn, n)
	case err == nil && r.Via != n.ID:
		err = errStranger
		if slices.ContainsFunc(members, func(m *pb.Member) bool { return FormatID(m.ID) == r.Via }) {
			err = errSwapped
		}
	case err == nil:
		facts := *r.Node(r.Via)
		facts.PeerURLs = n.PeerURLs
		if facts.Votes() != n.Votes() { // one of the two has not heard of a promotion yet
			facts.Role = n.Role
		}
		*n = facts
	}
	if err != nil {
		n.State, n.Error, n.Cause = Down, describe(err), causeOf(err)
	}
}

func askOlderPeer(ctx context.Context, conn *grpc.ClientConn, n *Node) error {
	s, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return err
	}
	if FormatID(s.GetHeader().GetMemberId()) != n.ID {
		return errStranger
	}
	if n.ReadStatus(s); n.Votes() { // a learner refuses the read
		n.TimeRead(ctx, func(ctx context.Context) error {
			_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true})
			return err
		})
	}
	return nil
}

// describe returns the cause of err without gRPC's wrapping.
func describe(err error) string {
	gaveUp := strings.Contains(err.Error(), net.ErrClosed.Error()) // gRPC closes a connection whose handshake gets no answer
	if gaveUp || errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded {
		return "no answer in time"
	}
	text := status.Convert(err).Message()
	if m := dialError.FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return text
}

var dialError = regexp.MustCompile(`desc = "(?:transport: (?:Error while dialing: )?)?(.*)"`)
