package serve

import (
	"bytes"
	"io"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc/grpclog"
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
