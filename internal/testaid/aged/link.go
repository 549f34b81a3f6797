package aged

import (
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// Link stands for the network between servers and their database, and counts its use.
type Link struct {
	Connections atomic.Int64
	RoundTrips  atomic.Int64 // how often the database has begun to answer

	proxy *proxy.Proxy
}

// NewLink forwards a unix socket in dir to target, which has the same base name. Each round trip takes delay longer.
func NewLink(dir, target string, delay time.Duration) (*Link, error) {
	l := &Link{}
	var err error
	l.proxy, err = proxy.Start(filepath.Join(dir, filepath.Base(target)), func(c proxy.Conn) { l.serve(c, target, delay) })
	return l, err
}

func (l *Link) serve(c proxy.Conn, target string, delay time.Duration) {
	const size = 256 << 10
	l.Connections.Add(1)
	time.Sleep(delay) // TCP's handshake
	var asked atomic.Bool
	requests := proxy.Tap(size, func([]byte) { asked.Store(true) })
	answers := proxy.Tap(size, func([]byte) {
		if asked.Swap(false) {
			l.RoundTrips.Add(1)
			time.Sleep(delay)
		}
	})
	c.Forward(target, requests, answers)
}

// Close closes all connections.
func (l *Link) Close() error {
	l.proxy.Close()
	return nil
}
