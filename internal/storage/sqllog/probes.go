package sqllog

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"
)

// probeAll returns the state of each host. It stops waiting when the hosts that have not
// answered have had their time.
func (c *comparison) probeAll(ctx context.Context, hosts []string) []*hostState {
	probing, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Timeout)
	began := time.Now()
	states, answers := make([]*hostState, len(hosts)), make(chan *hostState)
	pending := make(map[*hostState]bool) // true if it has connected before this round
	for i, host := range hosts {
		h := c.resume(host)
		states[i], pending[h] = h, h.Probe != nil
		go func() {
			if h.err == nil {
				h.err = c.probe(probing, h)
				h.silent = h.err != nil && (probing.Err() != nil || errors.Is(h.err, context.DeadlineExceeded))
				h.took += time.Since(began)
			}
			answers <- h
		}()
	}
	var writable, trusted, cut bool
	for len(pending) > 0 {
		var enough <-chan time.Time
		var done <-chan struct{}
		if !cut {
			if done = ctx.Done(); writable {
				enough = time.After(c.patience(pending, trusted) - time.Since(began))
			}
		}
		select {
		case h := <-answers:
			delete(pending, h)
			c.record(h, cut)
			if h.err == nil && h.Unwritable == nil && h.Excluded == nil {
				writable, trusted = true, trusted || c.trusts(h) && h.head.Guard >= c.guard
			}
			continue
		case <-enough:
		case <-done:
		}
		// Without a trusted host, the choice depends on how far each probe has come.
		if (trusted || ctx.Err() != nil) && c.late == nil && c.finishLater(hosts, answers, len(pending), cancel) {
			for i, h := range states {
				if _, ok := pending[h]; ok {
					states[i] = &hostState{host: hosts[i], err: context.DeadlineExceeded, silent: true, took: time.Since(began)}
					c.record(states[i], true)
				}
			}
			return states
		}
		cut = true
		cancel()
	}
	cancel()
	return states
}

// resume returns the late probe of a host, or a new state. An old error must not make the log leave its host.
func (c *comparison) resume(host string) *hostState {
	h := c.late[host]
	if h == nil || h.err != nil && host == c.current {
		return &hostState{host: host}
	}
	delete(c.late, host)
	h.complete = false
	return h
}

// record notes the end of a probe. cut is set if the round has stopped waiting.
func (c *comparison) record(h *hostState, cut bool) {
	if h.silent {
		c.silence[h.host] += h.took
		h.alive, h.skipped = h.Probe != nil, cut && c.silence[h.host] < c.Timeout
		return
	}
	delete(c.silence, h.host)
	if h.alive = h.Probe != nil || isAnswer(h.err); h.err == nil {
		c.took[h.host] = h.took
	}
}

// finishLater waits in the background for n probes that a round has left behind, and then compares
// the hosts again over their connections. So a distant host is compared without delaying every new
// connection. It returns false if it is still busy with an earlier round, or the log is closed.
func (s *Selector) finishLater(hosts []string, answers <-chan *hostState, n int, cancel context.CancelFunc) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finishing != nil || s.background == nil {
		return false
	}
	started := s.background(func(ctx context.Context) {
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		late := make(map[string]*hostState)
		for range n {
			h := <-answers
			late[h.host] = h
		}
		if ctx.Err() == nil {
			_, _ = s.run(ctx, hosts, late) // check reports the error
		}
		for _, h := range late {
			h.close()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.finishing)
		s.finishing = nil
	})
	if started {
		s.finishing = make(chan struct{})
	}
	return started
}

// isAnswer reports whether a failed connection has reached something, on any of its attempts.
func isAnswer(err error) bool {
	switch e := err.(type) { //nolint:errorlint // errors.As would stop at the first attempt
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), isAnswer)
	case *net.DNSError:
		return false
	case *net.OpError:
		return e.Op != "dial" && !e.Timeout()
	}
	cause := errors.Unwrap(err)
	return cause == nil || isAnswer(cause)
}

// patience returns how long a round waits for the pending hosts. Unless a trusted host has
// answered, one of them may be the only one with the newest data, so each gets its whole
// timeout. Earlier rounds count towards that, since a call may have less time.
func (c *comparison) patience(pending map[*hostState]bool, trusted bool) time.Duration {
	var left, worth time.Duration
	for h, connected := range pending {
		if connected {
			return c.Timeout
		}
		left = max(left, c.Timeout-c.silence[h.host])
		if h.host == c.current { // the log must not leave a host just because it is distant
			worth = max(worth, slowWait, 2*c.took[h.host])
		} else if c.took[h.host] < slowWait {
			worth = max(worth, slowWait)
		}
	}
	switch {
	case !trusted:
		return max(left, slowWait)
	case c.Replicas: // a command would exit before a late result
		return max(left, silentWait)
	}
	return max(min(left, worth), silentWait)
}
