package server

import (
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestHistoryShares: a user who does not read its streams leaves slots for the others.
func TestHistoryShares(t *testing.T) {
	must := succeeds(t)
	m := withLongHistory(t)
	m.server.histories.stallTimeout = time.Hour
	root, user := m.withUsers(t)
	for range maxHistories {
		must(versionsOfA(user, m))
	}
	h := &m.server.histories
	testaid.Eventually(t, "all streams are open", func() bool { return h.waiting.Load()+h.slots.Users()["u"] == maxHistories })
	stream, err := versionsOfA(root, m)
	must(nil, err)
	must(nil, readAll(stream))
}

// TestHistoryNotRead: streams that nobody reads end, and one that is read at once
// succeeds.
func TestHistoryNotRead(t *testing.T) {
	must := succeeds(t)
	m := withLongHistory(t)
	h := &m.server.histories
	h.stallTimeout = 300 * time.Millisecond
	var unread []grpc.ClientStream
	for range maxHistories + 1 {
		stream, err := versionsOfA(testaid.Context(t), m)
		must(nil, err)
		must(stream.Header())
		unread = append(unread, stream)
	}
	must(nil, h.slots.Take(testaid.Context(t), "", maxHistories))
	h.stallTimeout = time.Hour
	h.slots.Free("", maxHistories)
	for _, stream := range unread {
		wantError(t, readAll(stream), errHistoryStalled)
	}
	stream, err := versionsOfA(testaid.Context(t), m)
	must(nil, err)
	must(nil, readAll(stream))
}

// TestHistoryWithoutQuery: a client from before queries would take an answer without versions for an empty history.
func TestHistoryWithoutQuery(t *testing.T) {
	m := startMember(t, memberOptions{})
	stream, err := historypb.NewHistoryClient(m.conn).Versions(testaid.Context(t), &historypb.VersionsRequest{Ranges: []*historypb.Range{{Key: []byte("a")}}})
	testaid.Must(t, err)
	wantError(t, readAll(stream), errNoQuery)
}
