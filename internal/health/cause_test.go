package health

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// TestCause: a failed call is classified alike by this server's code, and by an older server's message.
func TestCause(t *testing.T) {
	connecting := func(text string) error { return status.Errorf(codes.Unavailable, "connection error: desc = %q", text) }
	for _, c := range []struct {
		err  error
		want advice.Code
	}{
		{errStranger, causeStranger},
		{errSwapped, causeSwapped},
		{status.Error(codes.NotFound, WaitingToJoin), causeEmpty},
		{status.Error(codes.PermissionDenied, "the certificate cannot act as a node"), causeRejected},
		{connecting("transport: authentication handshake failed: EOF"), causeRejected},
		{connecting("error reading server preface: " + listen.ErrHandshake.Error()), causeRejected},
		{connecting("transport: authentication handshake failed: context deadline exceeded"), causeSlowHandshake},
		{connecting("transport: Error while dialing: connection refused"), causeUnreachable},
		{context.DeadlineExceeded, causeUnreachable},
	} {
		for _, n := range []Node{{Cause: causeOf(c.err), Error: "reworded"}, {Error: describe(c.err)}} {
			if n.cause() != c.want {
				t.Errorf("%v, reported as %q and %q: %s, want %s", c.err, n.Cause, n.Error, n.cause(), c.want)
			}
		}
	}
}
