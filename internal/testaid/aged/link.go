package aged

import (
	"bytes"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// Link stands for the network between servers and their database, and counts its use.
type Link struct {
	Connections   atomic.Int64
	RoundTrips    atomic.Int64 // how often the database has begun to answer
	HistoryTrips  atomic.Int64 // those on connections that only read the history, from their login on
	HistoryLogins atomic.Int64 // the number of those connections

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
	var asked, ofHistory, ofSteps atomic.Bool
	requests := proxy.Tap(size, func(request []byte) {
		ofHistory.CompareAndSwap(false, bytes.Contains(request, []byte(".history ")) && bytes.Contains(request, []byte("WHERE")))
		ofSteps.CompareAndSwap(false, bytes.Contains(request, []byte(".status "))) // the log's pool, which is busy with other work
		asked.Store(true)
	})
	var uncounted int64
	var login sync.Once
	answers := proxy.Tap(size, func([]byte) {
		if !asked.Swap(false) {
			return
		}
		l.RoundTrips.Add(1)
		uncounted++
		if ofHistory.Load() && !ofSteps.Load() {
			login.Do(func() { l.HistoryLogins.Add(1) })
			l.HistoryTrips.Add(uncounted)
			uncounted = 0
		}
		time.Sleep(delay)
	})
	c.Forward(target, requests, answers)
}

// Close closes all connections.
func (l *Link) Close() error {
	l.proxy.Close()
	return nil
}
