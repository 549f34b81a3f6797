package sqllog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

const (
	// Once a host is known to have all data, the others get slowWait to answer, and those
	// that were silent for a whole timeout, or are known to need longer, get silentWait.
	// Slower probes finish in the background.
	slowWait   = time.Second
	silentWait = 250 * time.Millisecond

	// failbackDelay is how long a log waits for its host before it switches to one that
	// lacks writes. It covers a restart.
	failbackDelay = 15 * time.Second

	// recheckInterval limits how often failing calls make a log compare the hosts.
	recheckInterval = 2 * time.Second

	// verdictTerm is how long a comparison of all hosts stands in for one that is unfinished.
	verdictTerm = 30 * time.Second
)

// Prober connects to one host of a URL.
type Prober interface {
	// Probe opens a short-lived connection, also to a replica or a host without tables.
	Probe(ctx context.Context, host string) (*Probe, error)
}

// Probe is a connection for reading a host's head.
type Probe struct {
	Querier
	Close func()

	// Unwritable says why the log cannot write here; nil if it can.
	Unwritable error

	// Excluded says why the URL rules out this host; nil if it does not.
	Excluded error

	// Peers is the size of the host's multi-primary cluster, 0 without one, and negative
	// while the host is not in sync with it. Of hosts with equal data, the highest wins.
	Peers int

	// Follows is set if the host replicates from another one although it accepts writes.
	Follows bool
}

// Selector decides which host of a URL new connections use. An old primary that comes back,
// or a Galera node that runs alone, accepts writes although another host has newer data. So
// each decision probes all hosts at once and compares their heads (compare.go).
type Selector struct {
	Prober            Prober
	Errors            Errors
	Counters, Lineage string        // as in SQL
	Timeout           time.Duration // for each host
	Replicas          bool          // the caller only reads, so a replica is acceptable

	// Set by New.
	logger       *logrus.Entry
	instancesSQL string
	known        func() (seen sharedlog.Past, guard int64)
	changed      func()
	background   func(func(context.Context)) bool

	mu        sync.Mutex
	running   chan struct{}    // mu; closed when the round in progress ends; nil if there is none
	hosts     []string         // mu; of the last round
	last      selection        // mu; of the last round that succeeded
	rechecked time.Time        // mu
	finishing chan struct{}    // mu; closed when finishLater is done; nil if it is not running
	verdict   driver.HostCheck // mu; of the last round that skipped no host
	verdictAt time.Time        // mu

	// These belong to the round in progress.
	silence map[string]time.Duration // how long each host has been awaited since its last answer
	took    map[string]time.Duration // by each host's last successful probe
	warned  map[string]bool          // hosts that were logged as stale
	doubted map[string]bool          // hosts whose error was logged
	waiting *failback                // shared with the log's successors, whose Open may time out sooner
}

// failback is a wait of failbackDelay. It is zero while there is none.
type failback struct {
	began, confirmed time.Time // the first and the latest round that found the writes missing
}

// selection is the result of a round.
type selection struct {
	host     string
	complete bool     // the host has everything that the log has seen
	source   bool     // the host replicates from no other
	stale    []string // warnings about the other hosts
	refusal  error    // why a starting server would use none of the hosts
	began    time.Time
	skipped  bool     // the round did not wait for some host; also set with an error
	failed   []string // warnings about hosts that could not be compared, except those in unread

	// unread has a warning for each host that may have newer data, until it can be read.
	unread map[string]string
}

// Select returns the host for a new connection. A single host is not probed.
func (s *Selector) Select(ctx context.Context, hosts []string) (string, error) {
	if len(hosts) == 1 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.hosts, s.last = hosts, selection{host: hosts[0]}
		return hosts[0], nil
	}
	chosen, err := s.join(ctx, hosts)
	return chosen.host, err
}

// Current returns the host that was selected last.
func (s *Selector) Current() string { return s.latest().host }

func (s *Selector) latest() selection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// unreadWarnings returns the warnings about hosts that were never compared with the one in use.
func (s *Selector) unreadWarnings() []string { return slices.Sorted(maps.Values(s.latest().unread)) }

// several returns the hosts if there is a choice.
func (s *Selector) several() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.hosts) < 2 {
		return nil
	}
	return s.hosts
}

// join returns the result of a round that begins after the call. Callers share rounds.
func (s *Selector) join(ctx context.Context, hosts []string) (selection, error) {
	return s.run(ctx, hosts, nil)
}

// run is join, but with late probes it always runs a round, which takes them out of the map.
func (s *Selector) run(ctx context.Context, hosts []string, late map[string]*hostState) (selection, error) {
	called := time.Now()
	shared := func() bool { return late == nil && s.last.began.After(called) }
	s.mu.Lock()
	for s.running != nil && !shared() {
		running := s.running
		s.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
			return selection{}, ctx.Err()
		}
		s.mu.Lock()
	}
	last := s.last
	if shared() {
		s.mu.Unlock()
		return last, nil
	}
	s.hosts, s.running = hosts, make(chan struct{})
	s.mu.Unlock()

	next, err := s.round(ctx, hosts, last, late)

	s.mu.Lock()
	if err == nil {
		s.last = next
	}
	if !next.skipped && ctx.Err() == nil {
		s.verdict, s.verdictAt = next.check(err), time.Now()
	}
	close(s.running)
	s.running = nil
	s.mu.Unlock()
	if err == nil && last.host != "" && next.host != last.host && s.changed != nil {
		s.logger.Infof("switching from database host %s to %s", last.host, next.host)
		s.changed()
	}
	return next, err
}

// check returns what a round with this result and err has found.
func (r selection) check(err error) driver.HostCheck {
	found := driver.HostCheck{Problems: r.stale, Warnings: r.failed, Unfinished: r.skipped}
	if err != nil { // new connections fail in the same way
		found.Problems = []string{err.Error()}
	} else if r.refusal != nil {
		found.Problems = append([]string{cannotStart + r.refusal.Error()}, r.stale...)
	}
	return found
}

// check compares the hosts, and waits for slow ones as long as ctx allows.
func (s *Selector) check(ctx context.Context, hosts []string) driver.HostCheck {
	chosen, err := s.join(ctx, hosts)
	if err == nil || ctx.Err() == nil {
		if found := chosen.check(err); !found.Unfinished || len(found.Problems) > 0 {
			return found
		}
	}
	s.mu.Lock()
	finishing := s.finishing
	s.mu.Unlock()
	if finishing != nil {
		select {
		case <-finishing:
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.verdictAt) > verdictTerm {
		return driver.HostCheck{Unfinished: true}
	}
	return s.verdict
}

func (s *Selector) round(ctx context.Context, hosts []string, last selection, late map[string]*hostState) (selection, error) {
	began := time.Now()
	c := comparison{Selector: s, current: last.host, currentIsSource: last.source, late: late, extraWait: slowWait}
	if late != nil {
		// Its probes began earlier, so no caller of join may share the result.
		began, c.extraWait = time.Time{}, s.Timeout
	}
	if s.known != nil {
		c.seen, c.guard = s.known()
	}
	if s.silence == nil {
		s.silence, s.warned, s.doubted = make(map[string]time.Duration), make(map[string]bool), make(map[string]bool)
		s.took, s.waiting = make(map[string]time.Duration), new(failback)
	}
	states := c.probeAll(ctx, hosts)
	defer func() {
		for _, h := range states {
			h.close()
		}
	}()
	skipped := slices.ContainsFunc(states, func(h *hostState) bool { return h.skipped })
	if err := ctx.Err(); err != nil { // the missing answers prove nothing
		return selection{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	best, err := c.choose(ctx, states)
	if err != nil {
		*s.waiting = failback{} // a host that is shutting down gets the whole delay afterwards
		return selection{skipped: skipped}, err
	}
	if err := c.delayFailback(best); err != nil {
		return selection{skipped: skipped}, err
	}
	refusal := c.startRefusal(ctx, states)
	stale := append(c.warnOfStale(ctx, best, states), c.doubts...)
	unread := make(map[string]string)
	var failed []string
	for _, h := range states {
		if doubt := cmp.Or(h.doubt, last.unread[h.host]); doubt != "" && h.err != nil {
			unread[h.host] = doubt
		} else if h.err != nil && !h.skipped {
			cause := strings.Join(strings.Fields(h.err.Error()), " ") // status prints one line
			if h.silent {
				cause = "no answer in time"
			}
			failed = append(failed, fmt.Sprintf("database host %s was not compared with %s (%s)", h.host, best.host, cause))
		}
	}
	return selection{
		host: best.host, complete: best.complete, source: !best.Follows, stale: stale, refusal: refusal, began: began,
		skipped: skipped, failed: failed, unread: unread,
	}, nil
}

// attach makes s select for l.
func (l *Log) attach(s *Selector) {
	s.logger, s.instancesSQL, s.background = l.Logger, l.SQL.Instances, l.background
	s.known = func() (sharedlog.Past, int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.seen.Epoch == 0 {
			return *cmp.Or(l.previous, &sharedlog.Past{}), 0
		}
		return l.seen, l.guard
	}
	s.changed = func() {
		l.Pool.Reset()
		if l.Seen().Epoch != 0 {
			l.background(l.markHost)
		}
	}
}

// inherit continues with the choice of a closed log's Selector.
func (s *Selector) inherit(previous *Selector) {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	s.last.host, s.last.source = previous.last.host, previous.last.source
	if previous.running == nil {
		s.silence, s.warned, s.doubted = maps.Clone(previous.silence), maps.Clone(previous.warned), maps.Clone(previous.doubted)
		s.took, s.waiting = maps.Clone(previous.took), previous.waiting
	}
}

// markHost raises the guard after a switch. The old host is then behind even if nothing is
// appended, so no instance returns to it.
func (l *Log) markHost(ctx context.Context) {
	err := l.try(ctx, func(ctx context.Context, c Conn) error {
		_, err := c.RaiseGuard(ctx)
		return err
	})
	if err == nil { // else the next append marks the host
		_, _ = l.queryHead(ctx) // adopts the guard; Append does if this fails
	}
}

// recheckHosts compares the hosts in the background, after a call has failed. A blocked
// server keeps its connections, so no new connection would do that.
func (l *Log) recheckHosts() {
	s := l.Hosts
	s.mu.Lock()
	hosts := s.hosts
	due := len(hosts) > 1 && s.running == nil && time.Since(s.rechecked) > recheckInterval
	if due {
		s.rechecked = time.Now()
	}
	s.mu.Unlock()
	if due {
		l.background(func(ctx context.Context) { _, _ = s.join(ctx, hosts) }) // calls report the errors
	}
}

// background runs fn in a goroutine, which Close cancels and waits for. After Close it returns false.
func (l *Log) background(fn func(context.Context)) bool {
	return l.Spawn(func() {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		running.Go(func() {
			defer cancel()
			fn(ctx)
		})
		select {
		case <-l.Done():
		case <-ctx.Done():
		}
	})
}

// confirmLoss returns nil if no host has the data that one connection lacks.
func (l *Log) confirmLoss(cause error) error {
	hosts := l.Hosts.several()
	if hosts == nil {
		return nil
	}
	chosen, err := l.Hosts.join(context.Background(), hosts)
	if err == nil && !chosen.complete {
		return nil
	}
	l.Pool.Reset()
	return l.Errors.Unavailable(cmp.Or(err, cause))
}
