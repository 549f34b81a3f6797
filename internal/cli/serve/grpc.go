package serve

import (
	"bytes"
	"io"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/grpclog"
	"google.golang.org/grpc/mem"
)

// redirectGRPCLog sends errors that gRPC and the JSON gateway log themselves to log. Clients
// often cause them. The process has only one gRPC logger, so only the command may set it.
func redirectGRPCLog(log *logrus.Entry) {
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, grpcErrors{log}))
}

// grpcErrors receives lines such as "2006/01/02 15:04:05 ERROR: text".
type grpcErrors struct{ log *logrus.Entry }

func (g grpcErrors) Write(line []byte) (int, error) {
	text := line
	if _, after, ok := bytes.Cut(line, []byte("ERROR: ")); ok {
		text = after
	}
	g.log.Warn("grpc: " + string(bytes.TrimSpace(text)))
	return len(line), nil
}

// init gives gRPC a buffer pool whose buffers have less than twice the size of a message.
// gRPC's own pool has no sizes between 32 KiB and 1 MiB, and clears each buffer as a
// whole. Most messages of a busy cluster's Raft log are in that range.
func init() {
	pool, err := mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20)
	if err != nil {
		panic(err) // this machine does not support these sizes, which are powers of 2
	}
	experimental.SetDefaultBufferPool(pool)
}
