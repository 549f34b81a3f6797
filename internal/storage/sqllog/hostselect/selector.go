package hostselect

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	// recheckInterval limits how often failing calls make a log compare the hosts.
	recheckInterval = 2 * time.Second

	// verdictTerm is how long the last complete comparison may be reused.
	verdictTerm = 30 * time.Second
)

// Prober connects to the hosts of a URL. It is safe for concurrent use.
type Prober interface {
	// Probe opens a short-lived connection, also to a replica or a host without tables.
	Probe(ctx context.Context, host string) (*Probe, error)
	// Busy reports whether err means that a host is full, starting or stopping.
	Busy(err error) bool
}

// Reader reads one host, without retries. It is for one goroutine at a time.
type Reader interface {
	// Head returns zero for a host without tables.
	Head(ctx context.Context) (logstate.Counters, error)
	// BatchAt returns bytes that begin with the id of a batch, or none if it is compacted.
	BatchAt(ctx context.Context, position int64) ([]byte, error)
	// Instances counts the instances that have reported within term.
	Instances(ctx context.Context, term time.Duration) (int, error)
}

// Probe is a connection for reading a host's head.
type Probe struct {
	Reader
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

// Log is the log for which a Selector selects. It is safe for concurrent use.
type Log interface {
	// Known returns what the log or its predecessor has seen; the epoch is 0 if neither was loaded.
	Known() (seen logstate.Past, guard int64)
	// Switched is called after another host has been selected.
	Switched()
	// Background runs fn in a goroutine that ends with the log. It returns false if the log is closed.
	Background(fn func(context.Context)) bool
}

// Selector selects the host for the connections of one URL. It is safe for concurrent use.
type Selector struct {
	Prober   Prober
	Timeout  time.Duration // for each host
	Replicas bool          // the caller only reads, so a replica is acceptable

	// Both are nil for auxiliary connections, such as those of the history, which produce no warnings.
	Log    Log
	Logger *logrus.Entry

	mu        sync.Mutex
	inRound   chan struct{}    // mu; closed when the round in progress ends; nil if there is none
	names     []string         // mu; the hosts of the last round
	last      Selection        // mu; of the last round that succeeded
	rechecked time.Time        // mu
	finishing chan struct{}    // mu; closed when finishLater is done; nil if it is not running
	verdict   driver.HostCheck // mu; of the last round that skipped no host
	verdictAt time.Time        // mu

	memory // belongs to the round in progress
}

// Selection is the result of a round.
type Selection struct {
	Host     string
	Complete bool     // the host has everything that the log has seen
	Stale    []string // warnings about the other hosts
	Refusal  error    // why a starting server would use none of the hosts

	source  bool // the host replicates from no other
	began   time.Time
	skipped bool              // the round did not wait for some host; also set with an error
	unread  map[string]string // a warning for each host that may have newer data, until it can be read
	failed  []string          // warnings about the other hosts that could not be compared
}

// Unread returns the warnings about hosts that were never compared with the selected one.
func (r Selection) Unread() []string { return slices.Sorted(maps.Values(r.unread)) }

// Select returns the host for a new connection. A single host is not probed.
func (s *Selector) Select(ctx context.Context, hosts []string) (string, error) {
	if err := lookup.Await(ctx, hosts...); err != nil {
		return "", err
	}
	if len(hosts) == 1 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.names, s.last = hosts, Selection{Host: hosts[0]}
		return hosts[0], nil
	}
	chosen, err := s.compare(ctx, hosts, nil)
	return chosen.Host, err
}

// Latest returns the last selection that succeeded.
func (s *Selector) Latest() Selection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// HasChoice reports whether the last Select had several hosts.
func (s *Selector) HasChoice() bool { return len(s.hostNames()) > 1 }

func (s *Selector) hostNames() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names
}

// Compare selects among the hosts of the last Select again.
func (s *Selector) Compare(ctx context.Context) (Selection, error) {
	return s.compare(ctx, s.hostNames(), nil)
}

// compare returns the result of a round that begins after the call. Callers share rounds, except
// one with late probes, whose round takes them out of the map.
func (s *Selector) compare(ctx context.Context, hosts []string, late map[string]*host) (Selection, error) {
	called := time.Now()
	shared := func() bool { return late == nil && s.last.began.After(called) }
	s.mu.Lock()
	for s.inRound != nil && !shared() {
		inRound := s.inRound
		s.mu.Unlock()
		select {
		case <-inRound:
		case <-ctx.Done():
			return Selection{}, ctx.Err()
		}
		s.mu.Lock()
	}
	last := s.last
	if shared() {
		s.mu.Unlock()
		return last, nil
	}
	s.names, s.inRound = hosts, make(chan struct{})
	s.mu.Unlock()

	next, err := s.newRound(last, late).run(ctx, hosts)

	s.mu.Lock()
	if err == nil {
		s.last = next
	}
	if !next.skipped && ctx.Err() == nil {
		s.verdict, s.verdictAt = next.check(err), time.Now()
	}
	close(s.inRound)
	s.inRound = nil
	s.mu.Unlock()
	if err == nil && last.Host != "" && next.Host != last.Host && s.Log != nil {
		s.Logger.Infof("switching from database host %s to %s", last.Host, next.Host)
		s.Log.Switched()
	}
	return next, err
}

// check returns what a round with this result and err has found.
func (r Selection) check(err error) driver.HostCheck {
	found := driver.HostCheck{Problems: r.Stale, Warnings: r.failed, Unfinished: r.skipped}
	if err != nil { // new connections fail in the same way
		found.Problems = []string{err.Error()}
	} else if r.Refusal != nil {
		found.Problems = append([]string{CannotStart + r.Refusal.Error()}, r.Stale...)
	}
	return found
}

// Check compares the hosts, and waits for slow ones as long as ctx allows.
func (s *Selector) Check(ctx context.Context) driver.HostCheck {
	chosen, err := s.Compare(ctx)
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

// Recheck compares the hosts in the background, after a call has failed. A blocked
// server keeps its connections, so no new connection would do that.
func (s *Selector) Recheck() {
	s.mu.Lock()
	due := len(s.names) > 1 && s.inRound == nil && time.Since(s.rechecked) > recheckInterval
	if due {
		s.rechecked = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.Log.Background(func(ctx context.Context) { _, _ = s.Compare(ctx) }) // calls report the errors
	}
}

// Inherit continues with the choice of a closed log's Selector.
func (s *Selector) Inherit(previous *Selector) {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	s.last.Host, s.last.source = previous.last.Host, previous.last.source
	if previous.inRound == nil {
		s.memory = previous.clone()
	}
}
