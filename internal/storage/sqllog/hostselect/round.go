package hostselect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// failbackDelay is how long a log waits for its host before it switches to one that lacks writes. It covers a restart.
const failbackDelay = 15 * time.Second

// memory is what one round leaves for the next.
type memory struct {
	silence  map[string]time.Duration // how long each host has been awaited since its last answer
	took     map[string]time.Duration // by each host's last successful probe
	warned   map[string]bool          // hosts that were logged as stale
	doubted  map[string]bool          // hosts whose error was logged
	failback *failback                // shared with the log's successors, whose Open may time out sooner
}

func (m memory) clone() memory {
	return memory{maps.Clone(m.silence), maps.Clone(m.took), maps.Clone(m.warned), maps.Clone(m.doubted), m.failback}
}

// failback is a wait of failbackDelay. It is zero while there is none.
type failback struct {
	began, confirmed time.Time // the first and the latest round that found the writes missing
}

// round is one comparison of all hosts.
type round struct {
	*Selector
	client
	previous Selection
	seen     logstate.Past // by the log, before the round
	guard    int64

	began       time.Time
	late        map[string]*host // probes that an earlier round did not wait for; see finishLater
	warningWait time.Duration    // for each check that only produces warnings
}

func (s *Selector) newRound(previous Selection, late map[string]*host) *round {
	if s.failback == nil {
		s.memory = memory{map[string]time.Duration{}, map[string]time.Duration{}, map[string]bool{}, map[string]bool{}, new(failback)}
	}
	r := &round{Selector: s, previous: previous, began: time.Now(), late: late, warningWait: slowWait}
	if late != nil { // its probes began earlier, so no caller of compare may share the result
		r.began, r.warningWait = time.Time{}, s.Timeout
	}
	if s.Log != nil {
		r.seen, r.guard = s.Log.Known()
	}
	r.client = client{current: previous.Host, epoch: r.seen.Epoch, auxiliary: s.Log == nil}
	if s.Replicas {
		r.role = reader
	} else if r.epoch != 0 {
		r.role = running
	}
	return r
}

// run observes the hosts, decides, and collects the warnings.
func (r *round) run(ctx context.Context, names []string) (Selection, error) {
	hosts := r.probeAll(ctx, names)
	defer closeAll(slices.Values(hosts))
	if err := ctx.Err(); err != nil { // the missing answers prove nothing
		return Selection{}, err
	}
	for _, h := range hosts {
		h.state = r.classify(h)
	}
	next := Selection{began: r.began, skipped: slices.ContainsFunc(hosts, func(h *host) bool { return h.skipped })}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	d := choose(ctx, r.client, hosts)
	if d.conclusive {
		clear(r.doubted)
	}
	for _, doubt := range d.doubts {
		r.logOnce(r.doubted, doubt.host.name, logrus.WarnLevel, doubt.warning.Error())
	}
	if d.refusal != nil {
		*r.failback = failback{} // a host that is shutting down gets the whole delay afterwards
		return next, d.refusal
	}
	if err := r.delayFailback(d); err != nil {
		return next, err
	}
	*r.failback = failback{}
	next.Host, next.Complete, next.source = d.best.name, r.hasSeenWrites(d.best), !d.best.Follows
	if !r.auxiliary {
		next.Refusal = r.startRefusal(ctx, hosts)
		next.Stale = r.warnOfStale(ctx, d.best, hosts)
		r.noteUnreadable(&next, d, hosts)
	}
	return next, nil
}

// choose is decide with the queries that it needs. If one fails, that is the refusal.
func choose(ctx context.Context, c client, hosts []*host) decision {
	d, err := evaluate(ctx, func(f *facts) decision { return decide(c, hosts, f) })
	if err != nil {
		return decision{refusal: err}
	}
	return d
}

// delayFailback refuses, for a while, to give up writes by switching to another host.
func (r *round) delayFailback(d decision) error {
	if !d.losesWrites || d.best.name == r.current {
		return nil
	}
	err := fmt.Errorf("database host %v lacks acknowledged writes; waiting for %s for %v", d.best, r.current, failbackDelay)
	// Rounds stop when the host is back and its connections have survived.
	if time.Since(r.failback.confirmed) > failbackDelay+r.Timeout {
		r.failback.began = time.Now()
		r.Logger.Warn(err)
	}
	if r.failback.confirmed = time.Now(); time.Since(r.failback.began) < failbackDelay {
		return err
	}
	return nil
}

// startRefusal returns why a starting server would use none of the hosts, or nil. A running
// server and a reader accept more: one knows which writes it has seen, and the other writes nothing.
func (r *round) startRefusal(ctx context.Context, hosts []*host) error {
	if r.role != reader { // requests may be waiting for this round
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.warningWait)
		defer cancel()
	}
	if d := choose(ctx, client{role: starting}, hosts); len(inState(hosts, writable)) > 0 && ctx.Err() == nil {
		return d.refusal
	}
	return nil
}

// warnOfStale returns a warning for each writable host that lacks data of best or is separate from it.
// It logs them once, and also that best is a replica. A host that cannot be compared gets an error.
func (r *round) warnOfStale(ctx context.Context, best *host, hosts []*host) (stale []string) {
	if best.state == readOnly {
		warning := fmt.Sprintf("reading from database host %v, which is not the primary and may lack the newest writes", best)
		r.logOnce(r.warned, best.name, logrus.WarnLevel, warning)
	}
	ctx, cancel := context.WithTimeout(ctx, r.warningWait)
	defer cancel()
	for _, h := range hosts {
		if h == best || h.err != nil || h.Unwritable != nil || h.Peers < 0 {
			continue
		}
		var warning string
		key, level := h.name, logrus.WarnLevel
		if h.head.Epoch != best.head.Epoch && h.head.Position > 0 {
			warning, key, level = jumpWarning(h, best), fmt.Sprint(h.name, " ", h.head.Epoch, " ", best.head.Epoch), logrus.ErrorLevel
		} else if warning, h.err = compareUnused(ctx, h, best); h.err != nil {
			continue
		}
		if r.logOnce(r.warned, key, level, warning); warning != "" {
			stale = append(stale, warning)
		}
	}
	return stale
}

// compareUnused returns the warning, if any, for a writable host h that has not been chosen.
func compareUnused(ctx context.Context, h, best *host) (warning string, err error) {
	switch current, err := evaluate(ctx, func(f *facts) bool { return f.contains(h, best) }); {
	case err != nil:
		return "", err
	case !current:
		warning = staleWarning(h, best)
	case best.state == writable:
		warning, _ = evaluate(ctx, func(f *facts) string { return separateWarning(h, best, f) }) // the data has been compared
	}
	return warning, nil
}

// noteUnreadable adds the warnings about hosts with an error to next.
func (r *round) noteUnreadable(next *Selection, d decision, hosts []*host) {
	next.unread = make(map[string]string)
	for _, doubt := range d.doubts {
		if r.readsPrimary(d.best) {
			next.Stale = append(next.Stale, doubt.warning.Error())
		} else {
			next.unread[doubt.host.name] = oneLine(doubt.warning)
		}
	}
	for _, h := range hosts {
		switch {
		case h.err == nil, next.unread[h.name] != "":
		case r.previous.unread[h.name] != "":
			next.unread[h.name] = r.previous.unread[h.name]
		case !h.skipped:
			next.failed = append(next.failed, notComparedWarning(h, d.best))
		}
	}
}

// logOnce logs a warning unless logged has its key. An empty warning resets the key.
func (r *round) logOnce(logged map[string]bool, key string, level logrus.Level, warning string) {
	if warning != "" && !logged[key] && !r.auxiliary {
		r.Logger.Log(level, warning)
	}
	logged[key] = warning != ""
}
