package server

import (
	"context"
	"sync"
	"time"
)

// A chunk of a RangeStream stays in gRPC's queue until its client reads it or ends the
// stream, and kube-apiserver does neither after a decoding error, or while the client of an
// uncached watch does not read. A server cannot reset a single stream, so it closes a
// connection on which too many such chunks have piled up.
const (
	// unreadAfter is how long a chunk waits before it counts as unread.
	unreadAfter = 10 * time.Second

	// leastUnread is what a connection may always leave unread: more than two streams hold.
	leastUnread = 20 << 20
)

// watchUnread counts a queued chunk of n bytes against its connection, from unreadAfter
// until sent is called. key is the start of the stream's range.
func (s *Server) watchUnread(ctx context.Context, key []byte, n int64) (sent func()) {
	conn, b := connOf(ctx), s.cfg.Responses
	if conn == nil {
		return func() {}
	}
	queued, leave := context.WithCancel(context.Background())
	timer := time.AfterFunc(b.unreadAfter, func() {
		b.held.Add(n)
		unread := conn.unread.Add(n)
		free := sync.OnceFunc(func() {
			b.held.Add(-n)
			conn.unread.Add(-n)
		})
		detach := conn.afterClose(free)
		context.AfterFunc(queued, func() { detach(); free() })
		if limit := max(b.pages.Size(), leastUnread); unread > limit && unread-n <= limit {
			s.log.WithField("key", truncateForLog(key)).WithField("bytes", unread).Warn("closing a connection whose client does not read its lists; " +
				"kube-apiserver does this if it cannot decode or decrypt a resource (see its log), or if its own clients stop reading their watches")
			conn.close()
		}
	})
	return func() { timer.Stop(); leave() }
}
