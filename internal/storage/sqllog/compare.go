package sqllog

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// comparison is one round of a Selector.
type comparison struct {
	*Selector
	current string         // the host in use, if any
	seen    sharedlog.Past // by the log, before the round
	guard   int64
	doubts  []string // for a command that only reads: unreadable hosts that may have newer data

	late      map[string]*hostState // probes that an earlier round did not wait for; see finishLater
	extraWait time.Duration         // for each check that only produces warnings

	currentFailed   bool // the host in use could not be read
	currentIsSource bool // it replicated from no other host when it was last chosen
}

var errNotPromoted = errors.New("the server is a replica whose writes would never reach the primary: to promote it, stop its replication")

// hostState is what a round knows about a host.
type hostState struct {
	*Probe   // nil if the connection failed
	host     string
	err      error
	doubt    string             // the warning if a server continues without having read it
	alive    bool               // it has answered, if only with err
	head     sharedlog.Counters // zero without tables
	complete bool               // it has everything in comparison.seen

	took    time.Duration // by the probe
	silent  bool          // the probe ran out of time
	skipped bool          // the host has not had its whole timeout yet
}

func (h *hostState) close() {
	if h.Probe != nil {
		h.Close()
	}
}

func (h *hostState) String() string {
	return fmt.Sprintf("%s (revision %d)", h.host, h.head.Revision)
}

func (c *comparison) probe(ctx context.Context, h *hostState) (err error) {
	if h.Probe == nil {
		if h.Probe, err = c.Prober.Probe(ctx, h.host); err != nil {
			return err
		}
	}
	if err := c.readHead(ctx, h); err != nil || c.seen.Epoch == 0 || h.head.Epoch != c.seen.Epoch {
		return err
	}
	for _, p := range slices.Compact([]sharedlog.Place{c.seen.Seen, c.seen.Given}) {
		if h.complete, err = c.hasBatch(ctx, h, int64(p.Position), p.HeadID()); !h.complete {
			break
		}
	}
	return err
}

func (c *comparison) readHead(ctx context.Context, h *hostState) (err error) {
	h.head, err = scanCounters(h.QueryRow(ctx, c.Counters))
	if errors.Is(err, sql.ErrNoRows) || err != nil && c.Errors.Class(err).NoTables {
		return nil
	}
	return err
}

// hasBatch reports whether h's log passes through a batch. A compacted one counts as present.
func (c *comparison) hasBatch(ctx context.Context, h *hostState, position int64, id []byte) (bool, error) {
	if position >= h.head.Position {
		return position == h.head.Position && bytes.Equal(id, h.head.Batch), nil
	}
	var l Lineage
	err := h.QueryRow(ctx, c.Lineage, position).Scan(&l.Epoch, &l.Batch)
	return err == nil && (len(l.Batch) == 0 || bytes.HasPrefix(l.Batch, id)), err
}

// contains reports whether h has all data of the others. It reads h's head again, because
// with concurrent writes a host that was read earlier only seems to be behind.
func (c *comparison) contains(ctx context.Context, h *hostState, others ...*hostState) (bool, error) {
	if err := c.readHead(ctx, h); err != nil {
		return false, err
	}
	for _, o := range others {
		if o == h || o.head.Epoch < h.head.Epoch {
			continue
		}
		if o.head.Epoch > h.head.Epoch || o.head.Guard > h.head.Guard {
			return false, nil
		}
		if ok, err := c.hasBatch(ctx, h, o.head.Position, o.head.Batch); !ok {
			return false, err
		}
	}
	return true, nil
}

// trusts reports whether using h loses nothing that this process knows of.
func (c *comparison) trusts(h *hostState) bool {
	return h.complete || c.seen.Epoch == 0 && h.host == c.current
}

// choose returns the host to use. Its errors are transient.
func (c *comparison) choose(ctx context.Context, states []*hostState) (*hostState, error) {
	var primaries, replicas []*hostState
	var failures error
	for _, h := range states {
		if h.err == nil && h.Follows && h.host != c.current && c.currentIsSource {
			h.Unwritable = cmp.Or(h.Unwritable, errNotPromoted)
		}
		switch {
		case h.err != nil:
			c.currentFailed = c.currentFailed || h.host == c.current
			failures = errors.Join(failures, fmt.Errorf("%s: %w", h.host, h.err))
		case h.Excluded != nil:
			failures = errors.Join(failures, fmt.Errorf("%s: %w", h.host, h.Excluded))
		case h.Unwritable != nil:
			failures = errors.Join(failures, fmt.Errorf("%s: %w", h.host, h.Unwritable))
			replicas = append(replicas, h)
		default:
			primaries = append(primaries, h)
		}
	}
	if len(primaries) == 0 && c.Replicas {
		primaries, replicas = replicas, nil
	}
	if len(primaries) == 0 {
		return nil, failures
	}
	best, err := c.newest(ctx, primaries)
	if err == nil {
		err = c.checkCompacted(ctx, best, primaries)
	}
	if err == nil {
		err = c.checkInUse(ctx, best, primaries)
	}
	if err != nil || c.trusts(best) {
		clear(c.doubted)
		return best, err
	}
	// This is a start, or writes are about to be declared lost. Make sure that no host has them.
	for _, r := range replicas {
		switch ahead, err := c.isAhead(ctx, r, best); {
		case err != nil:
			return nil, err
		case ahead && c.Replicas:
			best = r
		case ahead:
			return nil, c.errAhead(ctx, r, best)
		}
	}
	return best, c.checkUnreadable(best, states)
}

// startRefusal returns why a starting server would use none of the hosts, or nil. A running
// server and a reader accept more: one knows which writes it has seen, and the other writes nothing.
func (c *comparison) startRefusal(ctx context.Context, states []*hostState) error {
	if !c.Replicas { // requests may be waiting for this round
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.extraWait)
		defer cancel()
	}
	var unseen []*hostState
	var writable bool
	for _, h := range states {
		fresh := *h
		fresh.complete = false
		unseen = append(unseen, &fresh)
		writable = writable || h.err == nil && h.Unwritable == nil && h.Excluded == nil
	}
	start := comparison{Selector: &Selector{
		Errors: c.Errors, Counters: c.Counters, Lineage: c.Lineage, instancesSQL: c.instancesSQL, doubted: make(map[string]bool),
	}}
	if _, err := start.choose(ctx, unseen); writable && ctx.Err() == nil {
		return err
	}
	return nil
}

// errAhead is the error for a replica that has writes which primary lacks. It advises promoting
// the replica only if that loses nothing: an old primary often comes back read-only.
func (c *comparison) errAhead(ctx context.Context, replica, primary *hostState) error {
	if r, p := replica.head, primary.head; r.Epoch == p.Epoch && p.Position > 0 {
		var l Lineage
		if p.Position >= r.Position {
			l.Batch = r.Batch
		} else if err := replica.QueryRow(ctx, c.Lineage, p.Position).Scan(&l.Epoch, &l.Batch); err != nil {
			return err
		}
		if p.Position > r.Position || !bytes.HasPrefix(l.Batch, p.Batch) {
			has := "has"
			if len(l.Batch) == 0 { // compacted
				has = "may have"
			}
			return fmt.Errorf("database host %v accepts writes and %v does not (%s), but each %s writes that the other lacks: "+
				"stop every host except the real primary, which must accept writes", primary, replica, replica.Unwritable.Error(), has)
		}
	}
	return fmt.Errorf("database host %s, which keelson cannot write to (%s): if you restored a backup to %s, let %s catch up or stop it; "+
		"otherwise make %[4]s the primary, or stop it to give up its newer writes", behind(primary, replica), replica.Unwritable.Error(), primary.host, replica.host)
}

// checkCompacted refuses to leave a working host for best if best has compacted the newest
// batch that the log has seen. best may continue that batch, or be an old primary without it.
func (c *comparison) checkCompacted(ctx context.Context, best *hostState, primaries []*hostState) error {
	i := slices.IndexFunc(primaries, func(h *hostState) bool { return h.host == c.current && h.complete })
	position := int64(c.seen.Seen.Position)
	if i < 0 || primaries[i] == best || !best.complete || position == 0 || position >= best.head.Position {
		return nil
	}
	var l Lineage
	if err := best.QueryRow(ctx, c.Lineage, position).Scan(&l.Epoch, &l.Batch); err != nil || len(l.Batch) > 0 {
		return err
	}
	if same, err := c.contains(ctx, primaries[i], best); same || err != nil { // nodes of one cluster
		return err
	}
	return fmt.Errorf("database hosts %v and %v both accept writes and may have diverged, but %s has compacted the records that would show it: "+
		"stop every host except the real primary", primaries[i], best, best.host)
}

// losesWrites reports whether using h gives up writes that the log has seen. In a newer epoch
// they have been given up already, unless the host in use would say otherwise (jump.go).
func (c *comparison) losesWrites(h *hostState) bool {
	return c.seen.Epoch != 0 && !h.complete && (h.head.Epoch <= c.seen.Epoch || c.currentFailed)
}

// checkUnreadable refuses best while a host that answers with an error may have newer data.
// Without evidence that writes are missing, only an error that passes by itself does so: a
// standby with a wrong certificate must not prevent every start. A host that is down gets a
// warning if best is empty: this is either the first start, or the data is on that host.
// A command that only reads always warns, since it has seen no earlier state to compare with.
func (c *comparison) checkUnreadable(best *hostState, states []*hostState) (refusal error) {
	reader := c.Replicas && best.Unwritable == nil // warnOfStale covers a replica
	for _, h := range states {
		if h.err == nil || !h.alive && best.head.Position > 0 && !reader {
			continue
		}
		// The cause is not wrapped, since the result must be transient.
		doubt := fmt.Sprintf("cannot tell whether database host %s has newer data than %v (%s)", h.host, best, h.err.Error())
		err := fmt.Errorf("%s: keelson does not wait for %s: if it is the primary, stop keelson until you have corrected that error", doubt, h.host)
		if h.alive && (c.losesWrites(best) || c.Errors.Class(h.err).Busy) {
			err = fmt.Errorf("%s: correct that error, or stop the host or remove it from the URL to give up any newer writes", doubt)
			refusal = err
		}
		if !h.alive && reader {
			err = fmt.Errorf("%s: reading from %s, which lacks the newest writes if %s is the primary", doubt, best.host, h.host)
		} else if !h.alive {
			err = fmt.Errorf("database host %s has no data, and %s does not answer (%s): unless this is a new cluster, stop keelson until %[2]s is back",
				best.host, h.host, h.err.Error())
		}
		if c.logger != nil && !c.doubted[h.host] {
			c.logger.Warn(err)
		}
		c.doubted[h.host] = true
		if reader {
			c.doubts = append(c.doubts, err.Error())
		} else {
			h.doubt = strings.Join(strings.Fields(err.Error()), " ") // status prints one line
		}
	}
	return refusal
}

// delayFailback refuses, for a while, to give up writes by switching to best.
func (c *comparison) delayFailback(best *hostState) error {
	w := c.waiting
	if best.host != c.current && c.losesWrites(best) {
		err := fmt.Errorf("database host %v lacks acknowledged writes; waiting for %s for %v", best, c.current, failbackDelay)
		// Rounds stop when the host is back and its connections have survived.
		if time.Since(w.confirmed) > failbackDelay+c.Timeout {
			w.began = time.Now()
			if c.logger != nil {
				c.logger.Warn(err)
			}
		}
		if w.confirmed = time.Now(); time.Since(w.began) < failbackDelay {
			return err
		}
	}
	*w = failback{}
	return nil
}

// isAhead reports whether replica continues the log of primary, has writes that this log has
// seen and primary lacks, or has diverged and may be the real primary.
func (c *comparison) isAhead(ctx context.Context, replica, primary *hostState) (bool, error) {
	switch r, p := replica.head, primary.head; {
	case r.Epoch < p.Epoch:
		return false, nil
	case replica.complete:
		return true, nil
	case r.Epoch == p.Epoch && r.Position <= p.Position:
		return false, nil
	}
	if caughtUp, err := c.contains(ctx, primary, replica); caughtUp || err != nil {
		return false, err
	}
	// An old primary usually has a few writes that were never replicated. So the longer log
	// counts even if it has diverged, unless instances have failed over to the other one.
	if !c.Replicas && replica.head.Position > primary.head.Position && replica.head.Guard >= primary.head.Guard {
		return true, nil
	}
	return c.contains(ctx, replica, primary)
}

// newest returns the host whose data supersedes that of the others.
func (c *comparison) newest(ctx context.Context, hosts []*hostState) (*hostState, error) {
	hosts, err := c.withoutStrayJumps(ctx, hosts)
	if err != nil {
		return nil, err
	}
	// Any other new epoch replaces the old one by decision: a restore, or a loss that clients were told of.
	epoch := slices.MaxFunc(hosts, func(a, b *hostState) int { return cmp.Compare(a.head.Epoch, b.head.Epoch) }).head.Epoch
	hosts = slices.DeleteFunc(hosts, func(h *hostState) bool { return h.head.Epoch < epoch })
	if slices.ContainsFunc(hosts, func(h *hostState) bool { return h.complete }) {
		hosts = slices.DeleteFunc(hosts, func(h *hostState) bool { return !h.complete })
	}
	if len(hosts) == 1 {
		return hosts[0], nil
	}
	slices.SortStableFunc(hosts, func(a, b *hostState) int { return cmp.Compare(c.rank(b), c.rank(a)) })
	for _, h := range hosts {
		if ok, err := c.contains(ctx, h, hosts...); ok || err != nil {
			return h, err
		}
	}
	// The hosts have diverged. The guard is highest where instances have failed over to.
	for _, h := range hosts {
		if !slices.ContainsFunc(hosts, func(o *hostState) bool {
			return o != h && (o.head.Guard >= h.head.Guard || o.head.Position > h.head.Position)
		}) {
			return h, nil
		}
	}
	if i := slices.IndexFunc(hosts, func(h *hostState) bool { return h.host == c.current && c.trusts(h) }); i >= 0 {
		return hosts[i], nil
	}
	return nil, errDiverged(hosts...)
}

// rank orders hosts with equal data. In a multi-primary cluster the URL's order decides, so
// that all instances use one node. Otherwise the current host stays, and a replica comes last:
// its source would never get the writes.
func (c *comparison) rank(h *hostState) int {
	if h.Peers == 0 && h.host == c.current {
		return 1
	}
	if h.Peers == 0 && h.Follows {
		return -1
	}
	return 2 * h.Peers
}

// warnOfStale logs each writable host that lacks data of best or is separate from it, and best if it is a replica, once.
// It returns the warnings about the writable hosts each time.
func (c *comparison) warnOfStale(ctx context.Context, best *hostState, states []*hostState) (stale []string) {
	if best.Unwritable != nil && c.logger != nil && !c.warned[best.host] {
		c.logger.Warnf("reading from database host %v, which is not the primary and may lack the newest writes", best)
		c.warned[best.host] = true
	}
	ctx, cancel := context.WithTimeout(ctx, c.extraWait)
	defer cancel()
	for _, h := range states {
		if c.logger == nil || h == best || h.err != nil || h.Unwritable != nil || h.Peers < 0 {
			continue
		}
		if h.head.Epoch != best.head.Epoch && h.head.Position > 0 {
			stale = append(stale, c.warnOfJump(h, best))
			continue
		}
		ok, err := c.contains(ctx, h, best)
		if err != nil {
			h.err = err
			continue
		}
		warning := staleWarning(h, best)
		if ok {
			warning = c.separateWarning(ctx, h, best)
		}
		if warning != "" {
			if stale = append(stale, warning); !c.warned[h.host] {
				c.logger.Warn(warning)
			}
		}
		c.warned[h.host] = warning != ""
	}
	return stale
}
