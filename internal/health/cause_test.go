package health

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/net/listen"
)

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
		if got := causeOf(c.err); got != c.want {
			t.Errorf("%v: %s, want %s", c.err, got, c.want)
		}
	}
}
