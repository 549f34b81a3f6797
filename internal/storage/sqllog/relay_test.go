package sqllog_test

import (
	"bytes"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// relay is a proxy whose client dies silently: the server's connections stay open and idle.
type relay struct {
	url   string
	words atomic.Pointer[string] // the client dies after it has sent them
	cut   chan struct{}          // closed when the server has answered the words

	dead atomic.Bool

	breakAt atomic.Pointer[string] // the next connection that sends these words is closed

	// A connection stops in one direction once all have carried pauseAfter bytes, until resume is closed.
	pauseAfter     atomic.Int64
	paused, resume chan struct{}
	ended          <-chan struct{} // with the test

	onPiece atomic.Pointer[func()] // see throttle

	delay    atomic.Int64 // nanoseconds added to each message from the client
	messages atomic.Int64 // from the client; for small ones, that is the number of round trips
}

// PostgreSQL's messages. Flush makes the server answer without ending the transaction.
var syncMessage, flushMessage = []byte("S\x00\x00\x00\x04"), []byte("H\x00\x00\x00\x04")

// copyEnd ends the message that starts a COPY.
var copyEnd = []byte("from stdin binary;\x00")

func newRelay(t *testing.T, target string) *relay {
	dir := testaid.ShortDir(t)
	u, err := url.Parse(target)
	testaid.Must(t, err)
	query := u.Query()
	from, to := filepath.Join(dir, "s"), query.Get("socket")
	if to != "" {
		query.Set("socket", from)
	} else {
		name := ".s.PGSQL." + query.Get("port")
		from, to = filepath.Join(dir, name), filepath.Join(query.Get("host"), name)
		query.Set("host", dir)
		query.Set("default_query_exec_mode", "exec") // each statement is sent with its text
	}
	u.RawQuery = query.Encode()
	r := &relay{url: u.String(), cut: make(chan struct{}), paused: make(chan struct{}), resume: make(chan struct{}), ended: t.Context().Done()}
	proxy.ForTest(t, from, func(c proxy.Conn) {
		var last atomic.Bool
		requests := func(server, client net.Conn) {
			r.up(client, server, &last)
			_ = client.Close()
			if r.dead.Load() {
				<-r.ended
			}
			_ = server.Close()
		}
		c.Forward(to, requests, func(client, server net.Conn) { r.down(server, client, &last) })
	})
	return r
}

// throttle calls each and pauses before every piece of a large message, in both directions.
func (r *relay) throttle(pause time.Duration, each func()) {
	r.onPiece.Store(new(func() {
		each()
		select {
		case <-time.After(pause):
		case <-r.ended:
		}
	}))
}

func (r *relay) forward(to net.Conn, data []byte) {
	const pieceBytes = 8 << 10
	onPiece := r.onPiece.Load()
	if onPiece == nil {
		_, _ = to.Write(data)
		return
	}
	for piece := range slices.Chunk(data, pieceBytes) {
		if len(piece) > pieceBytes*3/4 {
			(*onPiece)()
		}
		_, _ = to.Write(piece)
	}
}

// pause counts n bytes of a large message.
func (r *relay) pause(n int) {
	if n < 1024 {
		return
	}
	if left := r.pauseAfter.Add(-int64(n)); left <= 0 && left > -int64(n) {
		close(r.paused)
		select {
		case <-r.resume:
		case <-r.ended:
		}
	}
}

// up sets last if this connection carries the words.
func (r *relay) up(client, server net.Conn, last *atomic.Bool) {
	buffer := make([]byte, 1<<16)
	for !last.Load() {
		n, err := client.Read(buffer)
		if err != nil || r.dead.Load() {
			return
		}
		r.messages.Add(1)
		r.pause(n)
		time.Sleep(time.Duration(r.delay.Load()))
		data := buffer[:n]
		if words := r.breakAt.Load(); words != nil && bytes.Contains(data, []byte(*words)) && r.breakAt.CompareAndSwap(words, nil) {
			return
		}
		if words := r.words.Load(); words != nil && bytes.Contains(data, []byte(*words)) && !r.dead.Swap(true) {
			last.Store(true)
			if statement, ok := bytes.CutSuffix(data, syncMessage); ok {
				data = append(statement, flushMessage...)
			} else if i := bytes.Index(data, copyEnd); i >= 0 { // the rows may have come with it
				data = data[:i+len(copyEnd)]
			}
		}
		r.forward(server, data) // down notices a failure
	}
}

func (r *relay) down(server, client net.Conn, last *atomic.Bool) {
	defer client.Close()
	buffer := make([]byte, 1<<16)
	for {
		n, err := server.Read(buffer)
		if last.Load() {
			close(r.cut)
			return
		}
		if err != nil {
			return
		}
		r.pause(n)
		r.forward(client, buffer[:n]) // up notices a failure
	}
}
