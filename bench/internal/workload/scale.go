package workload

import (
	"context"
	"time"
)

// The search for the largest cluster starts at firstNodes and adds a fifth in each step.
const (
	firstNodes = 10_000
	mostNodes  = 300_000
	worstP99   = 100 * time.Millisecond
)

// openScale grows the cluster workload until the p99 of requests or of watch events exceeds
// worstP99 in two consecutive windows. It returns the measurements of the last size that passed.
func openScale(ctx context.Context, e *Env) (Runner, error) {
	c, err := newCluster(ctx, e, mostNodes)
	if err != nil {
		return nil, err
	}
	return &runner{check: c.check, run: func(ctx context.Context, d time.Duration) (Measured, error) {
		best := Measured{Extra: map[string]float64{"nodes": 0}}
		for nodes := firstNodes; nodes <= mostNodes; nodes = nodes * 6 / 5 / 1000 * 1000 {
			if err := c.grow(ctx, nodes); err != nil {
				return best, err
			}
			m, passed, err := c.attempt(ctx, d)
			if err == nil && !passed {
				m, passed, err = c.attempt(ctx, d)
			}
			if err != nil || !passed {
				return best, err
			}
			best = m
		}
		return best, nil
	}}, nil
}

// attempt runs one window at the current size.
func (c *cluster) attempt(ctx context.Context, d time.Duration) (m Measured, passed bool, err error) {
	serverBefore, clientBefore := c.env.CPU()
	if m, err = c.run(ctx, d); err != nil {
		return m, false, err
	}
	server, client := c.env.CPU()
	m.Extra["nodes"] = float64(len(c.nodes))
	m.Extra["server_cores"] = (server - serverBefore).Seconds() / m.Elapsed.Seconds()
	m.Extra["client_cores"] = (client - clientBefore).Seconds() / m.Elapsed.Seconds()
	return m, max(p99us(m.Latencies), m.Extra["watch_p99_us"]) <= float64(worstP99.Microseconds()), nil
}
