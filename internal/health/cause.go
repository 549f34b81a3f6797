package health

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// The causes of a peer that is down. They are part of the report, so they never change.
const (
	causeEmpty         advice.Code = "waiting-to-join"
	causeSwapped       advice.Code = "other-member"
	causeStranger      advice.Code = "other-server"
	causeSlowHandshake advice.Code = "handshake-timeout"
	causeRejected      advice.Code = "rejected"
	causeUnreachable   advice.Code = "unreachable"
)

// WaitingToJoin is the message with which an empty node answers its peers.
const WaitingToJoin = "this node has no data, and is waiting to join"

// WaitingHeader has the reason in the HTTP responses of a node that waits to join.
const WaitingHeader = "Keelson-Waiting"

// StartingHeader is WaitingHeader for any other wait at startup.
const StartingHeader = "Keelson-Starting"

var (
	errStranger = causeStranger.Errorf("another server answers at its address")
	errSwapped  = causeSwapped.Errorf("another member of this cluster answers at its address")
)

// causeOf classifies a failed call to a peer.
func causeOf(err error) advice.Code {
	const handshake = "authentication handshake failed: " // gRPC reports a failed connection only as text
	switch text := describe(err); {
	case advice.CodeOf(err) != "":
		return advice.CodeOf(err)
	case status.Code(err) == codes.NotFound:
		return causeEmpty
	case strings.HasSuffix(text, handshake+context.DeadlineExceeded.Error()):
		return causeSlowHandshake
	case status.Code(err) == codes.PermissionDenied, strings.Contains(text, handshake), strings.Contains(text, listen.ErrHandshake.Error()):
		return causeRejected
	}
	return causeUnreachable
}
