package store

import (
	"context"
	"math/bits"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

// QuotaUsed returns what counts toward the quota: the log, or with Options.CompactEarly the current keys.
func (s *Store) QuotaUsed() int64 { return s.quotaUsed(s.current()) }

// LiveBytes returns the size of the current keys and values, with 256 bytes more for each.
func (s *Store) LiveBytes() int64 { return s.current().liveBytes }

func (s *Store) quotaUsed(st *state) int64 {
	if s.opt.CompactEarly {
		return st.liveBytes
	}
	return s.log.Size().InUse
}

func (st *state) oldBytes() int64 { return st.keys.Size() - st.liveBytes }

// oldLimit returns how much old versions may take, and for how long a revision should stay
// readable: kube-apiserver must finish a list, and then watch from its revision.
func (s *Store) oldLimit(st *state) (limit int64, window time.Duration) {
	limit = s.diskRoom.Load()
	if quota := s.opt.QuotaBytes; quota > 0 {
		limit = min(limit, max(quota-st.liveBytes, quota/4)) // a nearly full store must not compact at every write
	}
	if limit <= 4<<20 { // three large objects fill it, so the full window would all but stop their writers
		return limit, 100 * time.Millisecond
	}
	return limit, 30 * time.Second
}

// minDiskRoom keeps a disk that others have filled from causing constant compactions.
const minDiskRoom = 16 << 20

// SetDiskAllowance tells a store with Options.CompactEarly how much of its disk the log may take.
func (s *Store) SetDiskAllowance(bytes int64) {
	live := s.current().liveBytes
	s.diskRoom.Store(max(bytes-live, live/4, minDiskRoom))
}

// sample describes the published state at one time.
type sample struct {
	at                 time.Time
	revision, oldBytes int64
}

// windowSteps is the number of samples per window, and so limits how often a busy store compacts.
const windowSteps = 15

// pacer keeps the writes of one window within the limit for old versions.
type pacer struct {
	samples  []sample     // oldest first; owned by the committer
	baseline atomic.Int64 // the oldBytes of samples[0]

	// Writes of similar size share a lane, so that a Pod does not queue behind a noisy large object.
	// A lane holds the time at which its last write was due, and is empty while a write waits.
	lanes [5]chan time.Time
}

func newPacer() *pacer {
	p := &pacer{}
	for i := range p.lanes {
		p.lanes[i] = make(chan time.Time, 1)
		p.lanes[i] <- time.Time{}
	}
	return p
}

// observe samples st. It returns a revision that was current before the window, or 0.
func (p *pacer) observe(st *state, window time.Duration) int64 {
	now := time.Now()
	for len(p.samples) > 1 && now.Sub(p.samples[1].at) > window {
		p.samples = p.samples[1:]
	}
	if n := len(p.samples); n > 1 && now.Sub(p.samples[n-2].at) < window/windowSteps {
		p.samples = p.samples[:n-1]
	}
	p.samples = append(p.samples, sample{now, st.revision, st.oldBytes()})
	first := p.samples[0]
	p.baseline.Store(first.oldBytes)
	if now.Sub(first.at) <= window {
		return 0
	}
	return first.revision
}

// compactEarly adds a compaction to a batch if old versions take half of their limit. It spares
// the window's revisions, unless they exceed the limit: small writes and deletes are not throttled.
func (s *Store) compactEarly(ev *evaluation) {
	if !s.opt.CompactEarly {
		return
	}
	st := &ev.state
	limit, window := s.oldLimit(st)
	beforeWindow := s.pacer.observe(s.current(), window)
	if st.oldBytes() <= limit/2 || !st.trimmed() || !s.deleter.idle(st.compacted) {
		return
	}
	revision := st.revisionKeeping(limit/4, beforeWindow)
	if st.oldBytes() > limit {
		revision = max(revision, st.revisionKeeping(limit-limit/4, st.revision))
	}
	if revision > 0 && ev.compact(revision) == nil && s.earlyNotices.Allow("", time.Hour) {
		s.opt.Logger.WithField("revision", st.compacted).Info("compacting early and slowing large writes, because old versions are filling the quota or the disk; this is logged once an hour")
	}
}

// revisionKeeping returns the revision, up to newest, at which a compaction leaves about this many bytes of old versions.
func (st *state) revisionKeeping(bytes, newest int64) int64 {
	left := st.oldBytes()
	for _, dead := range st.garbage.superseded {
		if e, ok := st.keys.Get(dead.key); ok {
			if v, ok := e.at(dead.main - 1); ok {
				left -= v.cost(e.key)
			}
		}
		if left <= bytes || dead.main >= newest {
			return min(dead.main, newest)
		}
	}
	return newest
}

// smallWrite is the cost below which a write, such as a Lease or an Event, is never throttled.
const smallWrite = 2 << 10

// writeInterval returns the time between writes of this cost; 0 unless old versions pile up. It grows
// as they near their limit, which also accounts for other lanes, other servers and slow deletion.
func (s *Store) writeInterval(cost int64) time.Duration {
	st := s.current()
	limit, window := s.oldLimit(st)
	old := st.oldBytes()
	if old <= limit/2 && old-s.pacer.baseline.Load() <= limit/4 {
		return 0
	}
	free := max(limit-limit/4-old, limit/32, 1)        // a quarter is left for small writes and bursts
	share := min(float64(cost)/float64(free)/2, 1.0/5) // below the timeout of a forwarded request
	return time.Duration(share * float64(window))
}

// throttle waits until a request may put this many bytes.
func (s *Store) throttle(ctx context.Context, cost int64) error {
	if !s.opt.CompactEarly || cost < smallWrite || s.writeInterval(cost) == 0 {
		return nil
	}
	lane := s.pacer.lanes[min((bits.Len64(uint64(cost/smallWrite))-1)/2, len(s.pacer.lanes)-1)]
	var last time.Time
	select {
	case last = <-lane:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { lane <- last }()
	const tick = 100 * time.Millisecond
	for {
		wait := time.Until(last.Add(s.writeInterval(cost)))
		if wait <= 0 {
			last = time.Now().Add(max(wait, -tick)) // the next writes make up for a late timer
			return nil
		}
		select {
		case <-time.After(min(wait, tick)):
		case <-s.queue.stopped:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// QuotaAlarms returns the members whose quotas have raised the alarm NOSPACE, and for each whether there
// is room again. ownQuota reports whether this store's quota decides for a member; otherwise the recorded one does.
func (s *Store) QuotaAlarms(ownQuota func(member uint64) bool) map[uint64]bool {
	st, room := s.current(), make(map[uint64]bool)
	for _, a := range st.alarms {
		quota := a.quota
		if quota == 0 {
			continue
		}
		if ownQuota(a.member) {
			quota = s.opt.QuotaBytes
		}
		room[a.member] = quota <= 0 || s.quotaUsed(st)+a.refused < quota-quota/20 // with a margin, or it would flap
	}
	return room
}

// maxResources bounds the work of BytesByResource for keys that are not Kubernetes'.
const maxResources = 5000

// BytesByResource returns the size of the keys, with their uncompacted versions, by prefixes such as /registry/pods/.
func (s *Store) BytesByResource() map[string]int64 {
	st, sizes := s.current(), make(map[string]int64)
	for from, step := "\x00", 0; from != "" && step < maxResources; step++ {
		next := ""
		st.ascend(span{from: from, unbounded: true}, 0, func(e *entry) bool {
			prefix := kubemeta.ResourcePrefix(e.key)
			next = e.key + "\x00"
			if prefix != "" && kubemeta.ResourcePrefix(prefix+"x/y") == prefix { // no longer prefix begins with it
				next = strings.TrimSuffix(prefix, "/") + "0"
			}
			sizes[prefix] += st.bytesBetween(e.key, next)
			return false
		})
		from = next
	}
	return sizes
}
