package server

import (
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A client may keep a snapshot or a history stream waiting for streamPatience, and again as
// long for each patientBytes that it has read. Meanwhile the stream holds up others.
const (
	streamPatience = 30 * time.Second
	patientBytes   = 8 << 20
)

// sendClock measures how long the client of a stream keeps the server waiting.
type sendClock struct {
	begun   time.Time
	bytes   atomic.Int64 // that were sent
	blocked atomic.Int64 // duration of all finished sends, in nanoseconds
	since   atomic.Int64 // when the current send began, in nanoseconds after begun; 0 if there is none
}

func newSendClock() *sendClock { return &sendClock{begun: time.Now()} }

// measure calls send, which sends that many bytes.
func (c *sendClock) measure(bytes int, send func() error) error {
	since := max(1, int64(time.Since(c.begun)))
	c.since.Store(since)
	err := send()
	c.since.Store(0)
	c.blocked.Add(int64(time.Since(c.begun)) - since)
	c.bytes.Add(int64(bytes))
	return err
}

// waited returns how long the client has kept the server waiting.
func (c *sendClock) waited() time.Duration {
	waited := c.blocked.Load()
	if since := c.since.Load(); since > 0 {
		waited += int64(time.Since(c.begun)) - since
	}
	return time.Duration(waited)
}

// exceeds reports whether the client has kept the server waiting for more than base, plus
// extra for each patientBytes.
func (c *sendClock) exceeds(base, extra time.Duration) bool {
	return float64(c.waited()) > float64(base)+float64(extra)*float64(c.bytes.Load())/patientBytes
}

// unlessStalled returns the result of send, or the first error of stalled, which it calls
// at intervals. send runs in a goroutine that is not waited for: if it waits for its
// client, only the end of the call ends it.
func (s *Server) unlessStalled(send func() error, interval time.Duration, stalled func() error) error {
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
