package raftpeer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
)

const (
	// chunkSize is how many bytes of a snapshot one message carries. The message fits the
	// largest of gRPC's pooled buffers.
	chunkSize = 1<<20 - 64

	// installTimeout is how long the receiver may take to make a complete snapshot durable.
	installTimeout = 10 * time.Minute

	// stallTimeout is how long a transfer may make no progress before the sender aborts it.
	// Raft sends no entries to a node that needs a snapshot.
	stallTimeout = time.Minute

	// diskFullPause is the time between attempts to send a snapshot to a full disk.
	diskFullPause = 2 * time.Second

	// The pause after a damaged snapshot doubles between these limits. Another attempt can
	// succeed: the receiver may have caused the damage, or a compaction may have removed it.
	firstDamagePause, maxDamagePause = 15 * time.Second, time.Hour
)

var errStalled = errors.New("the node has stopped reading the snapshot")

// sendSnapshot sends the log to p and tells raft how that ended.
func (ps *Peers) sendSnapshot(p *peer) {
	node := ps.local()
	if node == nil {
		return
	}
	if d := p.damaged.Load(); d != nil && time.Since(d.since) < d.length {
		p.failLater(node)
		return
	}
	logger := ps.opt.Logger.WithField("node", formatID(p.id))
	if !p.refused.Load() {
		logger.Info("sending a snapshot")
	}
	start, err := time.Now(), ErrStuck
	if !p.stuck.Load() {
		err = p.writeSnapshot(ps.introduce(p.ctx, p.id), node, ps.stallTimeout)
	}
	if errors.Is(err, ErrStuck) || status.Code(err) == codes.ResourceExhausted { // pause, or Raft retries at once
		if !p.refused.Swap(true) {
			logger.WithError(err).Warnf("the node's disk has too little space for the snapshot that it needs to catch up: free space there; trying again every %v", diskFullPause)
		}
		p.failLater(node)
		return
	}
	p.refused.Store(false)
	if errors.Is(err, eventlog.ErrCorrupt) || status.Code(err) == codes.DataLoss {
		if ps.opt.OnDamage != nil {
			ps.opt.OnDamage()
		}
		logger = logger.WithError(err)
		p.pauseAfterDamage(logger)
		ps.leaveDamaged(p.ctx, node, logger)
		node.ReportSnapshot(p.id, false)
		return
	}
	node.ReportSnapshot(p.id, err == nil)
	if err != nil {
		logger.WithError(err).Warn("sending a snapshot failed; it will be sent again")
		return
	}
	p.damaged.Store(nil)
	logger.WithField("took", time.Since(start).Round(time.Millisecond).String()).Info("sent a snapshot")
}

// failLater reports a failed snapshot after a pause, because Raft retries at once.
func (p *peer) failLater(node Snapshots) {
	jobs.Sleep(p.ctx, diskFullPause)
	node.ReportSnapshot(p.id, false)
}

// damagePause is a time in which a peer gets no snapshot from this node.
type damagePause struct {
	since  time.Time
	length time.Duration
}

// pauseAfterDamage lets another node send the next snapshot. The pause outlasts the term, so
// two damaged nodes do not take turns without a break.
func (p *peer) pauseAfterDamage(logger *logrus.Entry) {
	pause := firstDamagePause
	if last := p.damaged.Load(); last != nil {
		pause = jobs.Backoff{First: firstDamagePause, Last: maxDamagePause}.After(last.length)
	}
	p.damaged.Store(&damagePause{time.Now(), pause})
	logger.Errorf("the snapshot for the node is damaged, so this node's database probably is%s. "+
		"Another voter takes over if possible; this node sends no snapshot there for %v", hints.DamagedSnapshot, pause)
}

// leaveDamaged hands the leadership over after a damaged snapshot.
func (ps *Peers) leaveDamaged(ctx context.Context, node Node, logger *logrus.Entry) {
	if !ps.opt.Actions.Allowed(jobs.DamagedLeader) || node.Leader() != ps.opt.ID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstDamagePause)
	defer cancel()
	if err := node.HandOver(ctx); err != nil {
		logger.WithError(err).Warn("no other node has taken over the leadership")
	} else if node.Leader() != ps.opt.ID {
		ps.opt.Actions.Took(jobs.DamagedLeader, logger, "a snapshot of this node's data was damaged: it has handed the leadership over")
	}
}

func (p *peer) writeSnapshot(ctx context.Context, node Snapshots, timeout time.Duration) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(timeout, func() { cancel(errStalled) })
	defer stalled.Stop()
	defer func() {
		if err != nil && errors.Is(context.Cause(ctx), errStalled) {
			err = errStalled
		}
	}()
	s, err := p.entries.conn.NewStream(ctx, oneWay, snapshotMethod)
	if err != nil {
		return err
	}
	chunks := bufio.NewWriterSize(chunkWriter{s, func(bytes int) {
		p.traffic.sent.Add(int64(bytes))
		stalled.Reset(timeout)
	}}, chunkSize)
	err = node.WriteSnapshot(ctx, chunks)
	if err == nil {
		err = chunks.Flush()
	}
	if err == nil {
		err = s.CloseSend()
	}
	if err == nil || errors.Is(err, io.EOF) { // EOF: RecvMsg returns the reason
		stalled.Reset(installTimeout)
		err = s.RecvMsg(new(wrapperspb.BytesValue))
	}
	return err
}

// chunkWriter sends what is written as messages.
type chunkWriter struct {
	grpc.ClientStream
	sent func(bytes int)
}

func (w chunkWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		chunk := rest[:min(len(rest), chunkSize)]
		if err := w.SendMsg(wrapperspb.Bytes(chunk)); err != nil {
			return 0, err
		}
		w.sent(len(chunk))
		rest = rest[len(chunk):]
	}
	return len(p), nil
}

// chunk is a received message. A codec that supports TakeBuffers does not copy its content.
type chunk struct {
	*wrapperspb.BytesValue
	rest *mem.Reader // nil if BytesValue has it
}

// TakeBuffers decodes the message: nothing, or a field of bytes with number 1.
func (p *chunk) TakeBuffers(data mem.BufferSlice) error {
	p.rest = data.Reader() // keeps what it has to read
	if p.rest.Remaining() == 0 {
		return nil
	}
	tag, err := p.rest.ReadByte()
	if err != nil {
		return err
	}
	n, err := binary.ReadUvarint(p.rest)
	if err == nil && (tag != 1<<3|2 || n != uint64(p.rest.Remaining())) {
		err = fmt.Errorf("a message of a snapshot has an invalid header: %#x and %d", tag, n)
	}
	return err
}

// chunkReader reads what a chunkWriter sends.
type chunkReader struct {
	grpc.ServerStream
	rest     io.Reader
	received *atomic.Int64 // bytes
}

func (r *chunkReader) Read(p []byte) (int, error) {
	for {
		if r.rest != nil {
			n, err := r.rest.Read(p)
			if !errors.Is(err, io.EOF) {
				return n, err
			}
			r.rest = nil
		}
		m := &chunk{BytesValue: new(wrapperspb.BytesValue)}
		if err := r.RecvMsg(m); err != nil {
			return 0, err
		}
		if m.rest != nil {
			r.received.Add(int64(m.rest.Remaining()))
			r.rest = m.rest
		} else {
			r.received.Add(int64(len(m.Value)))
			r.rest = bytes.NewReader(m.Value)
		}
	}
}

// receiveSnapshot serves sendSnapshot.
func (ps *Peers) receiveSnapshot(s grpc.ServerStream) error {
	from, err := ps.check(s.Context())
	if err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	if err := admit(ps.local(), from, metadata.ValueFromIncomingContext(s.Context(), headerOrigin)); err != nil {
		return err
	}
	err = ps.local().ReadSnapshot(s.Context(), &chunkReader{ServerStream: s, received: &ps.trafficOf(from).received})
	if errors.Is(err, ErrStuck) || errors.Is(err, durable.ErrRoom) || space.IsFull(err) {
		return status.Error(codes.ResourceExhausted, err.Error()) // the sender logs it
	}
	if err != nil {
		ps.opt.Logger.WithError(err).Warn("receiving a snapshot failed")
		if errors.Is(err, eventlog.ErrCorrupt) {
			return status.Error(codes.DataLoss, err.Error())
		}
		return status.Error(codes.Aborted, err.Error())
	}
	return s.SendMsg(new(wrapperspb.BytesValue))
}
