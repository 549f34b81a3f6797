package store

// Digest identifies the keys that are alive at a revision, and their versions. Unlike HashKV, it reads no value, and does not
// depend on compactions.
type Digest struct {
	Revision int64
	Keys     int64
	Sum      uint64
}

// hash is a version's term in Digest.Sum, from SplitMix64. A revision belongs to only one change, so the key is not needed.
// Instances of different releases compare their sums, so it must never change.
func (v *version) hash() uint64 {
	x := uint64(v.main)*0x9e3779b97f4a7c15 + uint64(v.sub)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Digest returns the digest at a revision, or at the current one for 0. It visits only the keys that have changed since.
// The error is ErrCompacted or ErrFutureRev. There is no fence.
func (s *Store) Digest(revision int64) (Digest, error) {
	st := s.current()
	switch {
	case revision == 0:
		revision = st.revision
	case revision > st.revision:
		return Digest{}, ErrFutureRev
	case revision < st.compacted:
		return Digest{}, ErrCompacted
	}
	d := Digest{Revision: revision, Keys: int64(st.keys.Count()), Sum: st.liveSum}
	st.ascend(span{unbounded: true}, revision+1, func(e *entry) bool {
		if !e.last.tombstone() {
			d.Keys, d.Sum = d.Keys-1, d.Sum-e.last.hash()
		}
		if v, alive := e.at(revision); alive {
			d.Keys, d.Sum = d.Keys+1, d.Sum+v.hash()
		}
		return true
	})
	return d, nil
}
