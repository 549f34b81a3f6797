package hostselect

import (
	"cmp"
	"slices"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// role is the kind of process that needs a host.
type role int

const (
	starting role = iota // a server that has not loaded the data
	running              // a server that knows which writes it has seen
	reader               // a command that writes nothing, and accepts a replica
)

// client is what a process knows before it compares the hosts.
type client struct {
	role      role
	current   string // the host in use, if any
	epoch     int64  // of the data that a running server has seen
	auxiliary bool   // its connections serve no log, so it ignores where the instances are
}

// hasSeenWrites reports whether h has everything that a running server has seen.
func (c client) hasSeenWrites(h *host) bool { return c.role == running && h.seen.includes() }

// trusts reports whether using h loses nothing that the client knows of.
func (c client) trusts(h *host) bool {
	return c.hasSeenWrites(h) || c.role != running && h.name == c.current
}

// decision is the result of decide.
type decision struct {
	best    *host // not to be used if there is a refusal
	refusal error // transient

	losesWrites bool    // using best gives up writes that the client has seen
	conclusive  bool    // the candidates alone have decided, so unreadable hosts do not matter
	doubts      []doubt // otherwise, those that may have newer data
}

type doubt struct {
	host    *host
	warning error
}

// rules has the steps of decide.
type rules struct {
	client
	*facts
}

// decide chooses a host. It does no I/O, and changes nothing but f.missing.
func decide(c client, hosts []*host, f *facts) decision {
	r := rules{c, f}
	candidates, replicas := inState(hosts, writable), inState(hosts, readOnly)
	if len(candidates) == 0 && c.role == reader {
		candidates, replicas = replicas, nil
	}
	if len(candidates) == 0 {
		return decision{refusal: errNoHost(hosts)}
	}
	best, err := r.newest(candidates)
	if err == nil {
		err = r.checkCompacted(best, candidates)
	}
	if err == nil {
		err = r.checkInUse(best, candidates)
	}
	if err != nil || c.trusts(best) {
		return decision{best: best, refusal: err, conclusive: true}
	}
	// This is a start, or writes are about to be declared lost. Make sure that no host has them.
	for _, replica := range replicas {
		if !r.isAhead(replica, best) {
			continue
		}
		if c.role != reader {
			return decision{refusal: errReplicaAhead(replica, best, f.relation(replica, best))}
		}
		best = replica
	}
	return r.weighUnreadable(best, inState(hosts, down, failing, busy))
}

// newest returns the host whose data supersedes that of the others.
func (r rules) newest(hosts []*host) (*host, error) {
	hosts, err := r.withoutStrayJumps(hosts)
	if err != nil {
		return nil, err
	}
	// Any other new epoch replaces the old one by decision: a restore, or a loss that clients were told of.
	epoch := slices.MaxFunc(hosts, func(a, b *host) int { return cmp.Compare(a.head.Epoch, b.head.Epoch) }).head.Epoch
	hosts = filter(hosts, func(h *host) bool { return h.head.Epoch == epoch })
	if complete := filter(hosts, r.hasSeenWrites); len(complete) > 0 {
		hosts = complete
	}
	slices.SortStableFunc(hosts, func(a, b *host) int { return cmp.Compare(r.rank(b), r.rank(a)) })
	if h := dominant(hosts, r.contains); h != nil {
		return h, nil
	}
	// The hosts have diverged. The guard is highest where instances have failed over to.
	failedOver := func(h, other *host) bool {
		return h.head.Guard > other.head.Guard && h.head.Position >= other.head.Position
	}
	if h := dominant(hosts, failedOver); h != nil {
		return h, nil
	}
	if h := named(hosts, r.current); h != nil && r.trusts(h) {
		return h, nil
	}
	return nil, errDiverged(hosts)
}

// rank orders hosts with equal data. In a multi-primary cluster the URL's order decides, so
// that all instances use one node. Otherwise the current host stays, and a replica comes last:
// its source would never get the writes.
func (r rules) rank(h *host) int {
	switch {
	case h.Peers != 0:
		return 2 * h.Peers
	case h.name == r.current:
		return 1
	case h.Follows:
		return -1
	}
	return 0
}

// withoutStrayJumps removes the hosts whose revision jump the client must not follow. It fails
// if it cannot tell whether to follow one.
//
// A revision jump raises a host's epoch, which normally supersedes the other hosts. But an
// instance that is cut off from the real primary jumps on a stale one, and so does one of a
// release that does not compare hosts. Following it would lose every write since the failover.
// A restore counts as a jump: the restored host may have been stopped and abandoned long ago.
func (r rules) withoutStrayJumps(hosts []*host) (kept []*host, err error) {
	for _, jumped := range hosts {
		rivals := filter(hosts, func(h *host) bool { return r.isRival(h, jumped) })
		prevails := func(h *host) bool { return r.hasSeenWrites(h) && h.switches() >= jumped.switches() }
		if len(rivals) == 0 {
			kept = append(kept, jumped)
		} else if !slices.ContainsFunc(rivals, prevails) {
			return nil, errDiverged(append(rivals, jumped))
		}
	}
	return kept, nil
}

// switches counts the raises of h's guard that no new epoch explains. Most follow a switch to h,
// but unknown outcomes raise the guard too, so this is only an indication.
func (h *host) switches() int64 { return h.head.Guard - h.head.Epoch }

// isRival reports whether h may be the real primary although jumped has a newer epoch.
func (r rules) isRival(h, jumped *host) bool {
	if h.head.Epoch >= jumped.head.Epoch || h.head.Epoch < r.epoch || h.head.Position == 0 {
		return false
	}
	inUse := r.hasSeenWrites(h) && h.name == r.current
	// A fallback to an old primary gives it the most switches, but not the most writes.
	wasUsedLonger := r.role != running && h.switches() > 0 && h.head.Position > jumped.head.Position
	if !inUse && !wasUsedLonger && h.switches() < jumped.switches() {
		return false
	}
	// h may only lag. Here a compacted batch does not count as present: a jump compacts all.
	return h.head.Position >= jumped.head.Position || r.relation(jumped, h) != ahead
}

// checkCompacted refuses to leave a working host for best if best has compacted the newest
// batch that the client has seen. best may continue that batch, or be an old primary without it.
func (r rules) checkCompacted(best *host, candidates []*host) error {
	current := named(filter(candidates, r.hasSeenWrites), r.current)
	if current == nil || best.seen != unknown || r.contains(current, best) { // as nodes of one cluster do
		return nil
	}
	return errCompacted(current, best)
}

// checkInUse refuses to start on best, or to switch to it, while more instances use another
// writable host. Instances that start after a failover raise no guard, so until their first
// write only their reports distinguish the new primary from the old one. A report may have
// outlived its instance, or have been replicated before a promotion, so it justifies a refusal
// but neither a choice nor advice.
func (r rules) checkInUse(best *host, candidates []*host) error {
	if r.role == reader || r.auxiliary || best.name == r.current || best.Peers != 0 {
		return nil
	}
	for _, h := range candidates {
		switch {
		case h == best, h.Peers != 0, h.head.Epoch == 0:
		case h.head.Epoch != best.head.Epoch, h.head.Guard < best.head.Guard: // superseded
		case r.role == running && !r.hasSeenWrites(h):
		case r.instances(h, logstate.ReaderTerm) > r.instances(best, logstate.ReaderTerm):
			return errInUse(best, h)
		}
	}
	return nil
}

// isAhead reports whether replica continues the log of primary, has writes that the client has
// seen and primary lacks, or has diverged and may be the real primary.
func (r rules) isAhead(replica, primary *host) bool {
	longer := replica.head.Position > primary.head.Position
	switch {
	case replica.head.Epoch < primary.head.Epoch:
		return false
	case r.hasSeenWrites(replica):
		return true
	case replica.head.Epoch == primary.head.Epoch && !longer, r.contains(primary, replica):
		return false
	case r.role != reader && longer && replica.head.Guard >= primary.head.Guard:
		// An old primary usually has a few writes that were never replicated. So the longer log
		// counts even if it has diverged, unless instances have failed over to the other one.
		return true
	}
	return r.contains(replica, primary)
}

// weighUnreadable refuses best, which the client does not trust, while a host that answers with an error
// may have newer data. Without evidence that writes are missing, only an error that passes by itself
// does so: a standby with a wrong certificate must not prevent every start.
func (r rules) weighUnreadable(best *host, unreadable []*host) decision {
	// In a newer epoch the writes have been given up already, unless the host in use would call it a stray jump.
	givenUp := best.head.Epoch > r.epoch && named(unreadable, r.current) == nil
	d := decision{best: best, losesWrites: r.role == running && !givenUp}
	for _, h := range unreadable {
		var warning string
		switch {
		case h.state == busy, h.state == failing && d.losesWrites:
			warning, d.refusal = mustBeRead, errUnreadable(mustBeRead, h, best)
		case h.state == failing:
			warning = notAwaited
		case r.readsPrimary(best): // a reader has seen no earlier state to compare with
			warning = mayBeStale
		case best.head.Position == 0: // this is either the first start, or the data is on h
			warning = mayBeEmpty
		default:
			continue
		}
		d.doubts = append(d.doubts, doubt{h, errUnreadable(warning, h, best)})
	}
	return d
}

// readsPrimary reports whether a reader would take best for current. A replica gets its own warning.
func (c client) readsPrimary(best *host) bool { return c.role == reader && best.state == writable }

// isSeparate reports whether instances use a host, but their reports do not reach the other. Nodes
// of one cluster, and two addresses of one server, share them. The longer term allows for replication lag.
func (f *facts) isSeparate(used, other *host) bool {
	return f.instances(used, logstate.ReaderTerm*2/3) > 0 && f.instances(other, logstate.ReaderTerm) == 0
}

// dominant returns the first host that beats all others, or nil.
func dominant(hosts []*host, beats func(h, other *host) bool) *host {
	for _, h := range hosts {
		if !slices.ContainsFunc(hosts, func(other *host) bool { return other != h && !beats(h, other) }) {
			return h
		}
	}
	return nil
}

func named(hosts []*host, name string) *host {
	if i := slices.IndexFunc(hosts, func(h *host) bool { return h.name == name }); i >= 0 {
		return hosts[i]
	}
	return nil
}

func inState(hosts []*host, states ...state) []*host {
	return filter(hosts, func(h *host) bool { return slices.Contains(states, h.state) })
}

func filter(hosts []*host, keep func(*host) bool) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return !keep(h) })
}
