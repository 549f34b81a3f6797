package store

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/format/kubemeta"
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

// oldLimit returns how much old versions may take before an early compaction. As much again can
// be written while that deletes them.
func (s *Store) oldLimit(st *state) int64 {
	room := s.diskRoom.Load()
	if quota := s.opt.QuotaBytes; quota > 0 {
		room = min(room, max(quota-st.liveBytes, quota/4)) // a nearly full store must not compact at every write
	}
	return room / 2
}

func (s *Store) crowded(st *state) bool {
	return s.opt.CompactEarly && st.keys.Size()-st.liveBytes > s.oldLimit(st) && st.trimmed()
}

// minDiskRoom keeps a disk that others have filled from causing constant compactions.
const minDiskRoom = 16 << 20

// SetDiskAllowance tells a store with Options.CompactEarly how much of its disk the log may take.
func (s *Store) SetDiskAllowance(bytes int64) {
	live := s.current().liveBytes
	s.diskRoom.Store(max(bytes-live, live/4, minDiskRoom))
}

// compactEarly adds a compaction to a batch if old versions take too much space. It keeps the
// newest of them for slow watchers and paginated lists.
func (s *Store) compactEarly(ev *evaluation) {
	st := &ev.state
	if !s.crowded(st) || !s.deleter.idle(st.compacted) {
		return
	}
	if ev.compact(st.revisionKeeping(s.oldLimit(st)/4)) == nil && s.earlyNotices.Allow("", time.Hour) {
		s.opt.Logger.WithField("revision", st.compacted).Info("compacting early, because old versions are filling the quota or the disk; this is logged once an hour")
	}
}

// revisionKeeping returns the revision at which a compaction leaves about this many bytes of old versions.
func (st *state) revisionKeeping(bytes int64) int64 {
	for _, dead := range slices.Backward(st.garbage.superseded) {
		if e, ok := st.keys.Get(dead.key); ok {
			if v, ok := e.at(dead.main - 1); ok {
				bytes -= v.cost(e.key)
			}
		}
		if bytes < 0 {
			return dead.main
		}
	}
	return st.revision
}

// throttledRate is how many bytes per second a client may write while old versions pile up
// faster than they are deleted. Small writes, such as lease renewals, hardly notice it.
const throttledRate = 1 << 20

func (s *Store) throttle(ctx context.Context, cost int64) {
	if st := s.current(); s.crowded(st) {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(min(cost, 2*throttledRate))*time.Second/throttledRate)
		defer cancel()
		_ = s.deleter.wait(ctx, st.compacted) // the write proceeds either way
	}
}

type quotaKey struct{}

// ForQuota marks a request that raises the alarm NOSPACE as caused by another member's quota.
func ForQuota(ctx context.Context, quota int64) context.Context {
	return context.WithValue(ctx, quotaKey{}, quota)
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
