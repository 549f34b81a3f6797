package hostselect

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Once a host is known to have all data, the others get slowWait to answer, and those that were silent
// for a whole timeout, or are known to need longer, get silentWait. Slower probes finish in the background.
const (
	slowWait   = time.Second
	silentWait = 250 * time.Millisecond
)

// state is the outcome of a probe.
type state int

const (
	down     state = iota // nothing has answered
	failing               // the host has answered with an error
	busy                  // that error passes by itself
	excluded              // the URL rules out the host
	readOnly              // the log must not write there
	writable
)

// host is what a round has observed of a host.
type host struct {
	*Probe // nil if the connection failed
	name   string
	state  state
	err    error
	head   logstate.Counters
	seen   relation // to what the log has seen; behind if the epochs differ

	took    time.Duration // by the probe
	silent  bool          // the probe ran out of time
	skipped bool          // the host has not had its whole timeout yet
}

func closeAll(hosts iter.Seq[*host]) {
	for h := range hosts {
		if h.Probe != nil {
			h.Close()
		}
	}
}

// probe connects to h unless a late probe has, and compares its head with what the log has seen.
func (r *round) probe(ctx context.Context, h *host) (err error) {
	if h.Probe == nil {
		if h.Probe, err = r.Prober.Probe(ctx, h.name); err != nil {
			return err
		}
	}
	if h.head, err = h.Head(ctx); err != nil || r.role != running || h.head.Epoch != r.epoch {
		return err
	}
	seen, given := r.seen.Seen, r.seen.Given
	if h.seen, err = h.relate(ctx, int64(seen.Position), seen.HeadID()); !h.seen.includes() || given == seen {
		return err
	}
	older, err := h.relate(ctx, int64(given.Position), given.HeadID())
	if !older.includes() {
		h.seen = older
	}
	return err
}

// classify returns the state of h. It marks a writable replica as Unwritable if the log is on a source.
func (r *round) classify(h *host) state {
	if h.err == nil && h.Follows && h.name != r.current && r.previous.source {
		h.Unwritable = cmp.Or(h.Unwritable, errNotPromoted)
	}
	switch {
	case h.Probe == nil && (h.silent || !isAnswer(h.err)):
		return down
	case h.err != nil && r.Prober.Busy(h.err):
		return busy
	case h.err != nil:
		return failing
	case h.Excluded != nil:
		return excluded
	case h.Unwritable != nil:
		return readOnly
	}
	return writable
}

// probeAll probes the hosts at once. It stops waiting when the hosts that have not
// answered have had their time.
func (r *round) probeAll(ctx context.Context, names []string) []*host {
	probing, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
	began := time.Now()
	hosts, answers := make([]*host, len(names)), make(chan *host)
	pending := make(map[*host]bool) // true if it has connected before this round
	for i, name := range names {
		h := r.resume(name)
		hosts[i], pending[h] = h, h.Probe != nil
		go func() {
			if h.err == nil {
				h.err = r.probe(probing, h)
				h.silent = h.err != nil && (probing.Err() != nil || errors.Is(h.err, context.DeadlineExceeded))
				h.took += time.Since(began)
			}
			answers <- h
		}()
	}
	var usable, trusted, cut bool
	for len(pending) > 0 {
		var enough <-chan time.Time
		var done <-chan struct{}
		if !cut {
			if done = ctx.Done(); usable {
				enough = time.After(r.waitLimit(pending, trusted) - time.Since(began))
			}
		}
		select {
		case h := <-answers:
			delete(pending, h)
			r.record(h, cut)
			if h.err == nil && h.Unwritable == nil && h.Excluded == nil {
				usable, trusted = true, trusted || r.trusts(h) && h.head.Guard >= r.guard
			}
			continue
		case <-enough:
		case <-done:
		}
		// Without a trusted host, the choice depends on how far each probe has come.
		if (trusted || ctx.Err() != nil) && r.late == nil && r.finishLater(names, answers, len(pending), cancel) {
			for i, h := range hosts {
				if _, ok := pending[h]; ok {
					hosts[i] = &host{name: names[i], err: context.DeadlineExceeded, silent: true, took: time.Since(began)}
					r.record(hosts[i], true)
				}
			}
			return hosts
		}
		cut = true
		cancel()
	}
	cancel()
	return hosts
}

// resume returns the late probe of a host, or a new state. An old error must not make the log leave its host.
func (r *round) resume(name string) *host {
	h := r.late[name]
	if h == nil || h.err != nil && name == r.current {
		return &host{name: name}
	}
	delete(r.late, name)
	h.seen = behind
	return h
}

// record notes the end of a probe. cut is set if the round has stopped waiting.
func (r *round) record(h *host, cut bool) {
	if h.silent {
		r.silence[h.name] += h.took
		h.skipped = cut && r.silence[h.name] < r.Timeout
		return
	}
	delete(r.silence, h.name)
	if h.err == nil {
		r.took[h.name] = h.took
	}
}

// finishLater waits in the background for n probes that a round has left behind, and then compares
// the hosts again over their connections. So a distant host is compared without delaying every new
// connection. It returns false if it is still busy with an earlier round, or the log is closed.
func (s *Selector) finishLater(names []string, answers <-chan *host, n int, cancel context.CancelFunc) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finishing != nil || s.Log == nil {
		return false
	}
	started := s.Log.Background(func(ctx context.Context) {
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		late := make(map[string]*host)
		for range n {
			h := <-answers
			late[h.name] = h
		}
		if ctx.Err() == nil {
			_, _ = s.compare(ctx, names, late) // Check reports the error
		}
		closeAll(maps.Values(late))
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

// waitLimit returns how long a round waits for the pending hosts. Unless a trusted host has
// answered, one of them may be the only one with the newest data, so each gets its whole
// timeout. Earlier rounds count towards that, since a call may have less time.
func (r *round) waitLimit(pending map[*host]bool, trusted bool) time.Duration {
	var left, worth time.Duration
	for h, connected := range pending {
		if connected {
			return r.Timeout
		}
		left = max(left, r.Timeout-r.silence[h.name])
		if h.name == r.current { // the log must not leave a host just because it is distant
			worth = max(worth, slowWait, 2*r.took[h.name])
		} else if r.took[h.name] < slowWait {
			worth = max(worth, slowWait)
		}
	}
	switch {
	case !trusted:
		return max(left, slowWait)
	case r.role == reader: // a command would exit before a late result
		return max(left, silentWait)
	}
	return max(min(left, worth), silentWait)
}
