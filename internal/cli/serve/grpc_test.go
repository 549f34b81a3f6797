package serve

import (
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"google.golang.org/grpc/grpclog"
	"google.golang.org/grpc/mem"
)

func TestGRPCLog(t *testing.T) {
	logger, hook := test.NewNullLogger()
	redirectGRPCLog(logrus.NewEntry(logger))
	grpclog.Info("connected")
	grpclog.Errorf("Failed to decode request: %v", "unexpected EOF")
	entries := hook.AllEntries()
	if len(entries) != 1 || entries[0].Level != logrus.WarnLevel || entries[0].Message != "grpc: Failed to decode request: unexpected EOF" {
		t.Errorf("logged: %v", entries)
	}
}

// TestGRPCBuffers: gRPC uses hardly more memory than the size of a message.
func TestGRPCBuffers(t *testing.T) {
	for _, size := range []int{10 << 10, 20 << 10, 33 << 10, 100 << 10, 200 << 10, 300 << 10, 600 << 10, 1 << 20, 3 << 20} {
		if buf := mem.DefaultBufferPool().Get(size); len(*buf) != size || cap(*buf) > 2*size {
			t.Errorf("the buffer for %d bytes has %d and room for %d", size, len(*buf), cap(*buf))
		}
	}
}
