package raftpeer

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// peer is the connection to another node.
type peer struct {
	id        uint64
	addresses []string
	traffic   *traffic
	stuck     atomic.Bool                 // the node takes no entries; see Disks
	refused   atomic.Bool                 // the node had no room for the last snapshot
	damaged   atomic.Pointer[damagePause] // nil unless the last snapshot was damaged
	entries   queue                       // its connection also carries snapshots and forwarded requests
	others    queue
	ctx       context.Context // of all streams; ends with close
	cancel    context.CancelFunc
	done      sync.WaitGroup
}

// queue holds outgoing messages, and has a connection for them. It outlives the streams that send them.
type queue struct {
	conn  *grpc.ClientConn
	creds *recordingCreds // of conn
	route *route          // of conn

	waiting chan *raftpb.Message
	sending sync.Mutex     // held while a message is handed to the stream
	stream  *messageStream // sending; nil while there is none
}

// messageStream carries messages. On request the receiver grants credit: the stream offset up
// to which sending does not block on gRPC's flow control. The offset is the Index of an
// otherwise empty message, sent when the stream is accepted and again as messages are read.
type messageStream struct {
	grpc.ClientStream
	sent   int           // bytes; guarded by queue.sending
	credit atomic.Uint64 // the value that sent may reach
}

// recvLoop reads credit until the stream closes.
func (s *messageStream) recvLoop() error {
	for {
		m := new(raftpb.Message)
		if err := s.RecvMsg(m); err != nil {
			return err
		}
		s.credit.Store(m.GetIndex())
	}
}

// streamBytes is the size of m on a gRPC stream.
func streamBytes(m *raftpb.Message) int { return 5 + proto.Size(m) }

// dial connects to node id. The caller holds ps.mu.
func (ps *Peers) dial(id uint64, addresses []string) (*peer, error) {
	p := &peer{id: id, addresses: addresses, traffic: ps.trafficWith(id)}
	if err := ps.open(&p.entries, addresses); err != nil {
		return nil, err
	}
	if err := ps.open(&p.others, addresses); err != nil {
		return nil, errors.Join(err, p.entries.conn.Close())
	}
	p.ctx, p.cancel = context.WithCancel(ps.outgoing(context.Background(), id))
	for _, q := range []*queue{&p.entries, &p.others} {
		for _, loop := range []func(){func() { ps.pump(p, q) }, func() { ps.ping(p, q) }, func() { q.route.watch(p.ctx) }} {
			p.done.Go(func() { jobs.Do(jobs.PeerLinks, loop) })
		}
	}
	return p, nil
}

// open sets up a queue and its connection.
func (ps *Peers) open(q *queue, addresses []string) (err error) {
	q.waiting = make(chan *raftpb.Message, queued)
	q.creds = recording(ps.opt.Credentials)
	q.route = &route{from: ps.opt.Host, lookup: ps.lookup, doubts: make(chan struct{}, 1)}
	q.conn, err = dial(ps.opt.Host, addresses, q.creds, grpc.WithContextDialer(q.route.connect),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: sendTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: sendTimeout}),
		grpc.WithInitialWindowSize(answerWindow), grpc.WithInitialConnWindowSize(answerWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(math.MaxInt32), grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	)
	return err
}

// put queues m, and reports false if the queue is full.
func (p *peer) put(m *raftpb.Message) bool {
	q := &p.others
	switch m.GetType() {
	case raftpb.MsgApp:
		if len(m.GetEntries()) > 0 && p.stuck.Load() {
			return true // dropped: Raft probes the node again with the next heartbeat
		}
		q = &p.entries
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		if p.sendNow(m) {
			return true
		}
	}
	select {
	case q.waiting <- m:
		return true
	default:
		return false
	}
}

// sendNow sends m from the calling goroutine if the stream is idle and has credit. It must
// not block: Raft's loop calls it, with ps.mu held.
func (p *peer) sendNow(m *raftpb.Message) bool {
	q := &p.others
	if !q.sending.TryLock() {
		return false
	}
	defer q.sending.Unlock()
	if q.stream == nil || uint64(q.stream.sent+streamBytes(m)) > q.stream.credit.Load() || q.sendLocked(m) != nil {
		return false
	}
	p.traffic.sent.Add(int64(proto.Size(m)))
	return true
}

// send hands m to the stream.
func (q *queue) send(m *raftpb.Message) error {
	q.sending.Lock()
	defer q.sending.Unlock()
	return q.sendLocked(m)
}

// sendLocked is send for a caller that holds q.sending.
func (q *queue) sendLocked(m *raftpb.Message) error {
	q.stream.sent += streamBytes(m)
	return q.stream.SendMsg(m)
}

// use sets the current stream, which may be nil.
func (q *queue) use(s *messageStream) {
	q.sending.Lock()
	defer q.sending.Unlock()
	q.stream = s
}

func (p *peer) close() error {
	p.cancel()
	p.done.Wait()
	return errors.Join(p.entries.conn.Close(), p.others.conn.Close())
}

// pump sends the messages in q until p closes, and reopens the stream when it fails.
func (ps *Peers) pump(p *peer, q *queue) {
	logger := ps.opt.Logger.WithFields(logrus.Fields{"node": formatID(p.id), "addresses": p.addresses})
	added := time.Now()
	for lost := ""; ; { // the reason that was last logged
		introduced := ps.addresses()
		moved := func() bool { return !slices.Equal(introduced, ps.addresses()) }
		err := p.stream(ps.introduce(p.ctx, p.id), q, moved, func() {
			if lost != "" {
				logger.Info("connected to the node again")
				lost = ""
			}
		})
		if p.ctx.Err() != nil {
			return
		}
		if errors.Is(err, errMoved) {
			continue
		}
		code := status.Code(err)
		// A node that is still loading its data hears of its removal again.
		if node := ps.local(); code == removedCode && ps.serving.Load() && node != nil && node.RefusedBy(p.id) {
			return // this node was removed, and the leader may never tell it
		}
		why := code.String()
		if failed := q.creds.failed(); failed != nil && code == codes.Unavailable {
			why, err = failed.Error(), failed
		} else if known, ok := status.FromError(err); ok { // without gRPC's code
			err = errors.New(known.Message())
		}
		// A node that joins reopens its port, and then its data.
		starting := (why == codes.Unavailable.String() || code == codes.NotFound) && time.Since(added) < 2*time.Second
		if why != lost && !starting && code != codes.Aborted && q == &p.others { // both streams fail together
			logger.WithError(err).Warn("cannot connect to the node; trying again")
			lost = why
		}
		q.route.doubt()
		ps.lost(p.id)
		ps.checkGone(p.ctx, p.id)
		// Messages that have waited are out of date. gRPC pauses between two
		// connections; the pause here is for a node that refuses the stream.
		for drained := false; !drained; {
			select {
			case <-q.waiting:
			default:
				drained = true
			}
		}
		if !jobs.Sleep(p.ctx, 100*time.Millisecond) {
			return
		}
	}
}

// stream sends what is in q until that fails. It calls connected once the node has
// accepted the stream and kept it for settleTime, which only the stream of others asks.
// If moved reports true, it drops the next heartbeat and returns errMoved.
func (p *peer) stream(ctx context.Context, q *queue, moved func() bool, connected func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if q == &p.others {
		ctx = metadata.AppendToOutgoingContext(ctx, headerCredit, "")
	}
	opened, err := q.conn.NewStream(ctx, twoWay, messagesMethod)
	if err != nil {
		return err
	}
	s := &messageStream{ClientStream: opened}
	// Only a read tells that the stream has ended, and why: there may be nothing to
	// send for a long time.
	ended := make(chan error, 1)
	p.done.Go(func() { ended <- s.recvLoop() })
	q.use(s)
	defer q.use(nil)
	settled := time.After(settleTime)
	for {
		select {
		case <-settled:
			if s.credit.Load() > 0 {
				connected()
				settled = nil
			} else if q == &p.others {
				settled = time.After(settleTime)
			}
		case m := <-q.waiting:
			if m.GetType() == raftpb.MsgHeartbeat && moved() {
				return errMoved
			}
			err := q.send(m)
			if errors.Is(err, io.EOF) {
				// If the connection closed before the headers were sent, the read reopens the stream and never ends.
				select {
				case err = <-ended:
				case <-time.After(time.Second):
				}
			}
			if err != nil {
				return err
			}
			p.traffic.sent.Add(int64(proto.Size(m)))
		case err := <-ended:
			return err
		}
	}
}
