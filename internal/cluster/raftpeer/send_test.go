package raftpeer

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/keelson-io/keelson/internal/testaid"
)

// stubNode accepts all messages, and writes an endless snapshot.
type stubNode struct {
	Node
	reported chan bool
}

func (stubNode) Step(*raftpb.Message) error                   { return nil }
func (stubNode) Unreachable(uint64)                           {}
func (stubNode) Leader() uint64                               { return 0 }
func (stubNode) Removed(uint64) error                         { return nil }
func (stubNode) End() LogEnd                                  { return LogEnd{} }
func (stubNode) Origin() string                               { return "" }
func (stubNode) CheckOrigin(uint64, []string) error           { return nil }
func (stubNode) Incarnations(uint64) Incarnations             { return Incarnations{} }
func (stubNode) CheckIncarnations(uint64, Incarnations) error { return nil }
func (n stubNode) ReportSnapshot(_ uint64, received bool)     { n.reported <- received }

func (stubNode) WriteSnapshot(_ context.Context, w io.Writer) (err error) {
	for data := make([]byte, chunkSize); err == nil; {
		_, err = w.Write(data)
	}
	return err
}

func newPeers(t *testing.T, id uint64) (*Peers, *test.Hook) {
	logger, hook := test.NewNullLogger()
	peers := New(Options{Cluster: 7, ID: id, Logger: logrus.NewEntry(logger)}, func(uint64) (string, Incarnations) { return "", Incarnations{} })
	t.Cleanup(func() { _ = peers.Close() })
	return peers, hook
}

// connectTo returns the transport of node 1, which reaches node 2 at address.
func connectTo(t *testing.T, address string) (*Peers, *test.Hook) {
	peers, hook := newPeers(t, 1)
	if err := peers.Set(2, address); err != nil {
		t.Fatal(err)
	}
	return peers, hook
}

// serve starts a server that passes every stream to handler.
func serve(t *testing.T, handler grpc.StreamHandler) (*grpc.Server, string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(handler))
	go func() { _ = server.Serve(listener) }() // ends with the server
	t.Cleanup(server.Stop)
	return server, listener.Addr().String()
}

// TestSnapshotStalls: the sender aborts a snapshot that the receiver does not read.
func TestSnapshotStalls(t *testing.T) {
	t.Parallel()
	_, address := serve(t, func(_ any, s grpc.ServerStream) error {
		<-s.Context().Done()
		return s.Context().Err()
	})
	peers, hook := connectTo(t, address)
	peers.stallTimeout = 200 * time.Millisecond
	node := stubNode{reported: make(chan bool, 1)}
	Attach(peers, node)
	for range 100 { // on a busy machine, an attempt can fail to connect instead
		peers.Send([]*raftpb.Message{{Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2))}})
		if <-node.reported {
			t.Fatal("the snapshot was reported as received")
		}
		time.Sleep(peers.stallTimeout) // paces the attempts
		for _, e := range hook.AllEntries() {
			if err, _ := e.Data[logrus.ErrorKey].(error); errors.Is(err, errStalled) {
				return
			}
		}
	}
	t.Error("the stall was not logged")
}

// TestSendNow: a receiver that reads its messages keeps granting credit.
func TestSendNow(t *testing.T) {
	t.Parallel()
	receiver, _ := newPeers(t, 2)
	Attach(receiver, stubNode{})
	_, address := serve(t, func(_ any, s grpc.ServerStream) error { return receiver.receive(s) })
	peers, _ := connectTo(t, address)
	m := &raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Context: make([]byte, 500)}
	for sent, deadline := 0, time.Now().Add(time.Minute); sent <= 4*creditBytes; {
		if peers.peers[2].sendNow(m) {
			sent += len(m.Context)
		} else if time.Sleep(time.Millisecond); time.Now().After(deadline) {
			t.Fatalf("no credit after %d bytes", sent)
		}
	}
}

// TestSendDoesNotWait: a peer that reads nothing blocks neither Send nor other methods.
func TestSendDoesNotWait(t *testing.T) {
	t.Parallel()
	for name, credit := range map[string]uint64{"without credit": 0, "with credit": creditBytes} {
		t.Run(name, func(t *testing.T) {
			opened := make(chan struct{}, 100)
			hangs, address := serve(t, func(_ any, s grpc.ServerStream) error {
				if credit > 0 {
					_ = s.SendMsg(&raftpb.Message{Index: &credit})
				}
				opened <- struct{}{}
				<-s.Context().Done()
				return s.Context().Err()
			})
			peers, _ := connectTo(t, address)
			<-opened
			<-opened
			sent := make(chan struct{})
			go func() {
				defer close(sent)
				for i := range 20_000 { // 2 MiB
					for _, typ := range []raftpb.MessageType{raftpb.MsgReadIndex, raftpb.MsgHeartbeat} {
						peers.Send([]*raftpb.Message{{Type: &typ, From: new(uint64(1)), To: new(uint64(2)), Context: make([]byte, 30)}})
					}
					if i%100 == 0 { // lets the queue drain
						time.Sleep(time.Millisecond)
					}
				}
				peers.Traffic()
			}()
			select {
			case <-sent:
			case <-time.After(time.Minute):
				t.Error("Send blocks")
				hangs.Stop()
				<-sent
			}
		})
	}
}

// TestHeartbeatsHaveOwnConnection: TCP delivers in order, so a second stream is not enough.
func TestHeartbeatsHaveOwnConnection(t *testing.T) {
	t.Parallel()
	var senders sync.Map // by type of message
	_, address := serve(t, func(_ any, s grpc.ServerStream) error {
		from, _ := grpcpeer.FromContext(s.Context())
		for {
			m := new(raftpb.Message)
			if err := s.RecvMsg(m); err != nil {
				return err
			}
			senders.Store(m.GetType(), from.Addr.String())
		}
	})
	peers, _ := connectTo(t, address)
	senderOf := func(typ raftpb.MessageType) (sender any) {
		testaid.Eventually(t, typ.String()+" arrives", func() bool {
			peers.Send([]*raftpb.Message{{Type: &typ, From: new(uint64(1)), To: new(uint64(2))}})
			sender, _ = senders.Load(typ)
			return sender != nil
		})
		return sender
	}
	if entries := senderOf(raftpb.MsgApp); entries == senderOf(raftpb.MsgHeartbeat) {
		t.Errorf("entries and heartbeats both come from %s", entries)
	}
}
