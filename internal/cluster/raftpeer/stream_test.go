package raftpeer

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

// reopenedStream has ended for its sender, but not for its receiver.
type reopenedStream struct {
	grpc.ClientStream
	canceled <-chan struct{}
}

func (reopenedStream) SendMsg(any) error { return io.EOF }

func (s reopenedStream) RecvMsg(any) error {
	<-s.canceled
	return context.Canceled
}

func TestStreamThatGRPCReopens(t *testing.T) {
	open := func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
		return reopenedStream{canceled: ctx.Done()}, nil
	}
	conn, err := dial(system.Host{}, nil, recording(nil), grpc.WithStreamInterceptor(open))
	testaid.Must(t, err)
	defer conn.Close()
	synctest.Test(t, func(t *testing.T) {
		p := &peer{entries: queue{conn: conn, waiting: make(chan *raftpb.Message, 1)}}
		defer p.done.Wait()
		p.put(&raftpb.Message{Type: raftpb.MsgApp.Enum()})
		if err := p.stream(t.Context(), &p.entries, nil, nil); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	})
}
