package auth

import (
	"cmp"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// span holds the keys with from ≤ key < to. If to is empty, there is no upper bound.
type span struct{ from, to string }

// spanOf converts a range from etcd's convention: without an end it is a single key,
// and the end "\0" means no upper bound. An empty range needs the right on its first
// key.
func spanOf(key, end []byte) span {
	switch {
	case isOpen(end):
		return span{from: string(key)}
	case string(end) <= string(key):
		return span{string(key), string(key) + "\x00"}
	}
	return span{string(key), string(end)}
}

// isEmpty reports whether a range has an end that is not after its first key.
func isEmpty(key, end []byte) bool { return len(end) > 0 && !isOpen(end) && string(end) <= string(key) }

// spans is a set of keys. Invariant: the spans are sorted, and no two of them touch.
type spans []span

func newSpans(list []span) spans {
	slices.SortFunc(list, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	var joined spans
	for _, s := range list {
		n := len(joined)
		if n == 0 || joined[n-1].to != "" && joined[n-1].to < s.from {
			joined = append(joined, s)
			continue
		}
		if last := &joined[n-1]; last.to != "" && (s.to == "" || s.to > last.to) {
			last.to = s.to
		}
	}
	return joined
}

// cover reports whether all keys of s are in the set.
func (ss spans) cover(s span) bool {
	i := ss.before(s.from)
	return i >= 0 && (ss[i].to == "" || s.to != "" && s.to <= ss[i].to)
}

// before returns the index of the last span that begins at or before key, or -1.
func (ss spans) before(key string) int {
	return sort.Search(len(ss), func(i int) bool { return ss[i].from > key }) - 1
}

// coverKey is cover for one key, without making a span of it.
func (ss spans) coverKey(key []byte) bool {
	i := sort.Search(len(ss), func(i int) bool { return ss[i].from > string(key) }) - 1
	return i >= 0 && (ss[i].to == "" || string(key) < ss[i].to)
}

// rights is what all roles of a user allow together.
type rights struct {
	epoch       *epoch
	root        bool // the user may do everything, whatever its roles allow
	read, write spans
	limits      rolemark.Limits
}

// rightsOf returns a user's rights. They are computed when they are first needed after
// a change.
func (s *State) rightsOf(u *User) *rights {
	if r := u.rights.Load(); r != nil && r.epoch == s.epoch {
		return r
	}
	var read, write []span
	var limits rolemark.Limits
	for _, name := range u.Roles {
		role, ok := s.Role(name)
		if !ok {
			continue
		}
		limits.Add(role.Permissions)
		for _, p := range role.Permissions {
			if isEmpty(p.Key, p.RangeEnd) { // older releases of etcd stored such permissions
				continue
			}
			of := spanOf(p.Key, p.RangeEnd)
			if p.PermType == authpb.Permission_READ || p.PermType == authpb.Permission_READWRITE {
				read = append(read, of)
			}
			if p.PermType == authpb.Permission_WRITE || p.PermType == authpb.Permission_READWRITE {
				write = append(write, of)
			}
		}
	}
	r := &rights{s.epoch, u.root, newSpans(read), newSpans(write), limits}
	u.rights.Store(r)
	return r
}

// allow reports whether the user may read or write the whole range.
func (r *rights) allow(a Access) bool {
	set := r.read
	if a.Write {
		set = r.write
	}
	if len(a.End) == 0 {
		return set.coverKey(a.Key)
	}
	return set.cover(spanOf(a.Key, a.End))
}

// Writable returns the largest range around key in which the user may write every key:
// from ≤ key < to, without an upper bound if to is empty. ok is false if the user may
// not write key, and for users with the role root, who may write everything.
func (s *State) Writable(user, key string) (from, to string, ok bool) {
	u, ok := s.User(user)
	if !ok || u.root {
		return "", "", false
	}
	set := s.rightsOf(u).write
	i := set.before(key)
	if i < 0 || set[i].to != "" && key >= set[i].to {
		return "", "", false
	}
	return set[i].from, set[i].to, true
}

// Limits returns the limits that keelson tenant has set for a user. The role root has none.
func (s *State) Limits(user string) rolemark.Limits {
	u, ok := s.User(user)
	if !ok || u.root {
		return rolemark.Limits{}
	}
	return s.rightsOf(u).limits
}

// EachWritable calls fn for each range that Writable can return, by user and key.
func (s *State) EachWritable(fn func(user, from, to string)) {
	s.users.Ascend("", func(u *User) bool {
		if !u.root {
			for _, of := range s.rightsOf(u).write {
				fn(u.Name, of.from, of.to)
			}
		}
		return true
	})
}

// HasRole reports whether a user exists and has a role.
func (s *State) HasRole(user, role string) bool {
	u, ok := s.User(user)
	return ok && slices.Contains(u.Roles, role)
}
