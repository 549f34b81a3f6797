package store

import (
	"cmp"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A user may fill each range of keys that it may write up to a quota. Keys have no
// owner, so nothing is stored for this: the index knows how much a range holds, and the
// roles know the ranges. Old versions count until compaction has freed them. So users
// cannot fill the store together if their quotas fit into the store's.

// Usage is how much a range of keys holds that a user may write. All versions since the
// last compaction count, each with its key and 256 bytes more.
type Usage struct {
	User       string
	Key, End   string // keys from Key up to End; an empty End means no upper bound
	Bytes      int64
	QuotaBytes int64
}

// quotaError is ErrNoSpace for one user in one range.
type quotaError struct{ Usage }

func (e *quotaError) Error() string {
	return fmt.Sprintf("%v: user %q uses %d of %d bytes from key %q on", ErrNoSpace, e.User, e.Bytes, e.QuotaBytes, e.Key)
}

func (e *quotaError) Unwrap() error { return ErrNoSpace }

// bytesBetween returns how much the keys with from ≤ key < to hold. An empty to means
// no upper bound.
func (st *state) bytesBetween(from, to string) int64 {
	end := st.keys.Size()
	if to != "" {
		end = st.keys.SizeBefore(to)
	}
	return end - st.keys.SizeBefore(from)
}

// updateReserveDivisor reserves an eighth of a quota for updates of existing keys. Without
// it a user could not clean up: kube-apiserver updates objects before it deletes them, and
// its controllers run only while they can renew their leases.
const updateReserveDivisor = 8

// quotaOf returns the quota of a user: its own, or else the default. 0 means no limit.
func (st *state) quotaOf(user string, byDefault int64) int64 {
	if user == "" {
		return 0
	}
	return cmp.Or(st.auth.Limits(user).Quota, byDefault)
}

// chargeUser fails if a put of this cost does not fit into the quota of the user who
// makes the present request. Users with the role root have no quota.
func (ev *evaluation) chargeUser(key string, cost int64) error {
	quota := ev.state.quotaOf(ev.user, ev.quota.user)
	if quota <= 0 {
		return nil
	}
	from, to, ok := ev.state.auth.Writable(ev.user, key)
	if !ok {
		return nil
	}
	limit := quota
	if _, there := ev.lookup(key); !there {
		limit -= limit / updateReserveDivisor
	}
	used := ev.state.bytesBetween(from, to)
	ev.limitHeadroom(limit - used - cost)
	if used+cost >= limit {
		return &quotaError{Usage{ev.user, from, to, used, quota}}
	}
	return nil
}

// chargeTxn is chargeUser for a transaction. The whole cost counts for each range into
// which any of its branches may put a key.
func (ev *evaluation) chargeTxn(r *pb.TxnRequest, cost int64) error {
	if cost == 0 || ev.state.quotaOf(ev.user, ev.quota.user) <= 0 {
		return nil
	}
	for _, ops := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			var err error
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestPut:
				err = ev.chargeUser(stringOf(op.RequestPut.Key), cost)
			case *pb.RequestOp_RequestTxn:
				err = ev.chargeTxn(op.RequestTxn, cost)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Usages returns how much of its quota each user uses in each range. It leaves out
// users without a quota.
func (s *Store) Usages() []Usage {
	var all []Usage
	st := s.current()
	st.auth.EachWritable(func(user, from, to string) {
		if quota := st.quotaOf(user, s.opt.UserQuotaBytes); quota > 0 {
			all = append(all, Usage{user, from, to, st.bytesBetween(from, to), quota})
		}
	})
	return all
}

func (s *Store) logQuota(e *quotaError) {
	if !s.quotaNotices.Due(e.User) {
		return
	}
	s.opt.Logger.WithField("user", e.User).WithField("key", e.Key).WithField("bytes", e.Bytes).WithField("quota", e.QuotaBytes).
		Warn("a user has used up its quota, and its writes from this key on are refused: delete some of these keys and compact (the last eighth of a quota is only for changes of existing keys)")
}
