package store

import (
	"errors"
	"hash/fnv"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/cowtree"
)

// owner stands for the user who was granted a lease: the FNV-1a hash of its name, which
// fits into the record. noOwner is the owner of leases that were granted while
// authentication was off, or were imported.
type owner uint64

const noOwner owner = 0

func ownerOf(user string) owner {
	if user == "" {
		return noOwner
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(user)) // never fails
	return owner(h.Sum64())
}

func (o owner) key() string { return string(leaseKeyOf(int64(o))) }

// leaseCount is how many leases an owner has.
type leaseCount struct {
	owner  string // its key
	leases int
}

func (h leaseCount) Key() string            { return h.owner }
func (h leaseCount) Weight() cowtree.Weight { return cowtree.Weight{Count: 1} }

// countLeases adds n to the leases of o.
func (st *state) countLeases(o owner, n int) {
	if o == noOwner {
		return
	}
	h, ok := st.leaseCounts.Get(o.key())
	if !ok {
		h.owner = o.key()
	}
	if h.leases += n; h.leases == 0 {
		st.leaseCounts.Delete(h.owner)
		return
	}
	st.leaseCounts.Set(h)
}

// LeasesOf returns how many leases a user has.
func (s *Store) LeasesOf(user string) int {
	h, _ := s.current().leaseCounts.Get(ownerOf(user).key())
	return h.leases
}

// chargeLease fails if the user who makes the present request has all leases that one
// user may have.
func (ev *evaluation) chargeLease() error {
	if ev.user == "" || ev.quota.leases <= 0 {
		return nil
	}
	if h, _ := ev.state.leaseCounts.Get(ownerOf(ev.user).key()); h.leases >= ev.quota.leases {
		return ErrTooManyLeases
	}
	return nil
}

// logLeases names a user in the log who gets no more leases.
func (s *Store) logLeases(r *auth.Request, err error) {
	if r == nil || !errors.Is(err, ErrTooManyLeases) || !s.leaseNotices.Due(r.User) {
		return
	}
	s.opt.Logger.WithField("user", r.User).WithField("leases", s.LeasesOf(r.User)).
		Warn("a user has too many leases and gets no more: revoke those that are not used, or give the server more memory")
}
