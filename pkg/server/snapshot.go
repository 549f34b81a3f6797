package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/store"
)

// blobBytes is the number of bytes in each message of a snapshot, as in etcd.
const blobBytes = 32 << 10

// errSnapshotStalled ends the snapshot of a client that reads too slowly.
var errSnapshotStalled = status.Errorf(codes.DeadlineExceeded, "keelson: the client reads the snapshot too slowly: it may keep the server waiting for %v, and as long again for each %d MiB", stallTimeout, stallBytes>>20)

// snapshots controls the snapshots for clients: one is sent at a time.
type snapshots struct {
	slot         chan struct{}
	stallTimeout time.Duration // stallTimeout; tests use another one
	seconds      prometheus.Histogram
	failureLog   logLimiter // of snapshots that cannot begin; clients retry at once
}

func newSnapshots() *snapshots {
	return &snapshots{
		slot:         make(chan struct{}, 1),
		stallTimeout: stallTimeout,
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "etcd_disk_backend_snapshot_duration_seconds",
			Help:    "How long snapshots took until they were sent.",
			Buckets: prometheus.ExponentialBuckets(.01, 2, 17),
		}),
	}
}

// Snapshot sends the present data as a file of etcd's database. It sends each page as
// soon as it has read it, and so needs no space for the file. Writes continue.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	ctx := stream.Context()
	select {
	case s.snapshots.slot <- struct{}{}:
	case <-ctx.Done():
		return toStatus(ctx, ctx.Err())
	case <-s.stopping:
		return rpctypes.ErrGRPCStopped
	}
	limit := s.snapshots.stallTimeout
	out := &blobStream{stream: stream, sha: sha256.New(), blob: newBlob(), clock: newStallTimer()}
	return toStatus(ctx, s.abortIfStalled(func() error {
		defer func() { <-s.snapshots.slot }()
		return s.sendSnapshot(ctx, out)
	}, limit/10, func() error {
		if !out.clock.exceeds(limit, limit) {
			return nil
		}
		s.log.Warnf("a snapshot is stopped: its client reads too slowly, and has kept the server waiting for %v", out.clock.waited().Round(time.Millisecond))
		return errSnapshotStalled
	}))
}

// sendSnapshot sends a whole snapshot.
func (s *maintenanceServer) sendSnapshot(ctx context.Context, out *blobStream) (err error) {
	start := time.Now()
	g, err := s.data.Serving(ctx)
	var src *store.Export
	if err == nil {
		src, err = g.Store.Export(ctx)
	}
	if err != nil {
		if s.snapshots.failureLog.allow(1, 10*time.Second) {
			s.log.WithError(err).Warn("cannot begin a snapshot")
		}
		// The log lacks a connection or its standby. Clients would retry Unavailable.
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return status.Error(codes.FailedPrecondition, "keelson: "+err.Error())
		}
		return err
	}
	state := src.State()
	log := s.log.WithFields(logrus.Fields{"revision": state.Revision, "records": state.Records})
	defer func() {
		err = cmp.Or(err, src.Close()) // joining them would garble a gRPC status
		took := time.Since(start)
		log = log.WithField("took", took.Round(time.Millisecond).String())
		if err != nil {
			log.WithError(err).Warn("cannot send a snapshot")
			return
		}
		s.snapshots.seconds.Observe(took.Seconds())
		log.Info("sent a snapshot")
	}()
	file, err := etcdfile.NewStream(src, s.fileOptions())
	if err != nil {
		return err
	}
	log = log.WithField("bytes", file.Size())
	log.Info("sending a snapshot")
	out.left = file.Size()
	if err := file.Write(ctx, out); err != nil {
		return err
	}
	return out.finish()
}

// fileOptions returns what an etcd database contains about its cluster.
func (s *maintenanceServer) fileOptions() etcdfile.Options {
	opt := etcdfile.Options{Term: s.cfg.Term(), Index: uint64(s.data.Newest().Store.Position())}
	for _, m := range s.members() {
		opt.Members = append(opt.Members, etcdfile.Member{
			ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.IsLearner,
		})
	}
	return opt
}

// blobStream sends what is written to it in messages of blobBytes.
type blobStream struct {
	stream pb.Maintenance_SnapshotServer
	sha    hash.Hash
	left   int64   // number of bytes that are not sent yet
	blob   *[]byte // for the next message
	clock  *stallTimer
}

// Write implements io.Writer.
func (b *blobStream) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		n := min(len(p), blobBytes-len(*b.blob))
		*b.blob = append(*b.blob, p[:n]...)
		p = p[n:]
		if len(*b.blob) == blobBytes {
			if err := b.send(); err != nil {
				return 0, err
			}
		}
	}
	return written, nil
}

// send sends the blob.
func (b *blobStream) send() error {
	b.sha.Write(*b.blob)
	b.left -= int64(len(*b.blob))
	return b.message()
}

func (b *blobStream) message() error {
	// The fields of a pb.SnapshotResponse.
	head := encoder{buf: make([]byte, 0, 2*messageOverhead)}
	head.uint(2, uint64(b.left))
	head.beginMessage(3, len(*b.blob))
	tail := encoder{buf: head.buf[len(head.buf):]}
	tail.string(4, storageVersion)
	message := encodedMessage{mem.SliceBuffer(head.buf), mem.NewBuffer(b.blob, &blobBuffers), mem.SliceBuffer(tail.buf)}
	b.blob = newBlob()
	return b.clock.measure(blobBytes, func() error { return b.stream.SendMsg(message) })
}

// finish sends the rest, and the checksum of all data.
func (b *blobStream) finish() error {
	if len(*b.blob) > 0 {
		if err := b.send(); err != nil {
			return err
		}
	}
	*b.blob = b.sha.Sum(*b.blob)
	return b.message()
}

// newBlob returns an empty buffer with room for blobBytes.
func newBlob() *[]byte {
	blob := blobBuffers.Get(blobBytes)
	*blob = (*blob)[:0]
	return blob
}

var _ etcdfile.Sized = (*store.Export)(nil)
