package server

import (
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A client may keep a snapshot or a history stream waiting for stallTimeout, and again as
// long for each stallBytes that it has read. Meanwhile the stream holds up others.
const (
	stallTimeout = 30 * time.Second
	stallBytes   = 8 << 20
)

// stallTimer measures how long the client of a stream keeps the server waiting.
type stallTimer struct {
	begun   time.Time
	bytes   atomic.Int64 // that were sent
	blocked atomic.Int64 // duration of all finished sends, in nanoseconds
	since   atomic.Int64 // when the current send began, in nanoseconds after begun; 0 if there is none
}

func newStallTimer() *stallTimer { return &stallTimer{begun: time.Now()} }

// measure calls send, which sends that many bytes.
func (c *stallTimer) measure(bytes int, send func() error) error {
	since := max(1, int64(time.Since(c.begun)))
	c.since.Store(since)
	err := send()
	c.since.Store(0)
	c.blocked.Add(int64(time.Since(c.begun)) - since)
	c.bytes.Add(int64(bytes))
	return err
}

// waited returns how long the client has kept the server waiting.
func (c *stallTimer) waited() time.Duration {
	waited := c.blocked.Load()
	if since := c.since.Load(); since > 0 {
		waited += int64(time.Since(c.begun)) - since
	}
	return time.Duration(waited)
}

// exceeds reports whether the client has kept the server waiting for more than base, plus
// extra for each stallBytes.
func (c *stallTimer) exceeds(base, extra time.Duration) bool {
	return float64(c.waited()) > float64(base)+float64(extra)*float64(c.bytes.Load())/stallBytes
}

// abortIfStalled returns the result of send, or the first error of stalled, which it polls.
// Nothing waits for the goroutine of send: if it is blocked on its client, only the end of
// the RPC unblocks it.
func (s *Server) abortIfStalled(send func() error, interval time.Duration, stalled func() error) error {
	done := make(chan error, 1)
	go func() { done <- send() }()
	look := time.NewTicker(interval)
	defer look.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-s.stopping:
			return rpctypes.ErrGRPCStopped
		case <-look.C:
			if err := stalled(); err != nil {
				return err
			}
		}
	}
}
