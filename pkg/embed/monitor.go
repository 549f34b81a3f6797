package embed

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/health/ping"
)

// Verdicts delivers the server's verdict on its own health whenever that changes, as one line for people.
// The rules are those of keelson status. The channel keeps only the newest line, and is never closed.
func (s *Server) Verdicts() <-chan string { return s.monitor.Verdicts }

// CheckHealth makes the server check itself now, and call Config.HeartbeatURL if it finds no problem. It does not wait.
func (s *Server) CheckHealth() { s.monitor.Check() }

func (s *settings) resolveHeartbeat() (err error) {
	if s.HeartbeatURL == "" {
		return nil
	}
	if s.pinger, err = ping.New(s.HeartbeatURL); err != nil {
		return fmt.Errorf("--heartbeat-url: %w", err)
	}
	return nil
}

// watchHealth runs the checks and the heartbeat until shutdown.
func (s *Server) watchHealth() {
	s.untilShutdown(func(ctx context.Context) { s.monitor.Run(ctx, s.log) })
	if s.set.pinger != nil {
		s.untilShutdown(func(ctx context.Context) { s.set.pinger.Run(ctx, s.monitor.Beats, s.log) })
	}
}
