package serve

import (
	"log/slog"
	"strings"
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

func TestDefaultLogs(t *testing.T) {
	logger, text := logrus.New(), new(strings.Builder)
	logger.SetOutput(text)
	redirectDefaultLogs(logrus.NewEntry(logger))
	defer redirectDefaultLogs(logrus.NewEntry(logrus.New()))
	slog.Error("from a library")
	logrus.Warn("from a library")
	if strings.Count(text.String(), "from a library") != 2 {
		t.Errorf("logged: %s", text)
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
