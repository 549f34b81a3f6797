package auth

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"pgregory.net/rapid"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// history is a log of users and roles, without the records that no longer have an
// effect.
type history struct {
	state   State
	seq     int64
	records map[int64]eventlog.Record
}

func newHistory() *history { return &history{records: make(map[int64]eventlog.Record)} }

// do applies the records of a change.
func (h *history) do(records []eventlog.Record, err error) error {
	for _, r := range records {
		h.seq++
		r.Seq = h.seq
		h.records[r.Seq] = r
		if err := h.state.Apply(&r, func(seq int64) { delete(h.records, seq) }); err != nil {
			return fmt.Errorf("apply: %w", err)
		}
	}
	return err
}

func (h *history) must(t *testing.T, records []eventlog.Record, err error) {
	t.Helper()
	if err := h.do(records, err); err != nil {
		t.Fatal(err)
	}
}

// reload returns the state after a restart.
func (h *history) reload(t interface{ Fatal(...any) }) State {
	var s State
	for _, seq := range slices.Sorted(maps.Keys(h.records)) {
		r := h.records[seq]
		if err := s.Apply(&r, func(int64) {}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// show renders a whole state.
func show(s *State) string {
	var out strings.Builder
	fmt.Fprintf(&out, "enabled=%v revision=%d", s.Enabled(), s.Revision())
	for _, name := range s.Users() {
		u, _ := s.User(name)
		fmt.Fprintf(&out, "\nuser %q password=%q none=%v since=%d roles=%q", name, u.Password, u.NoPassword, u.since, u.Roles)
	}
	for _, name := range s.Roles() {
		r, _ := s.Role(name)
		fmt.Fprintf(&out, "\nrole %q", name)
		for _, p := range r.Permissions {
			fmt.Fprintf(&out, " %v[%q,%q)", p.PermType, p.Key, p.RangeEnd)
		}
	}
	return out.String()
}

func permission(kind authpb.Permission_Type, key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}
}

// TestManagement: every change is refused for etcd's reasons, in etcd's order, and
// moves the auth revision as in etcd.
func TestManagement(t *testing.T) {
	h := newHistory()
	s := &h.state
	long := strings.Repeat("n", maxName+1)
	for i, step := range []struct {
		change   func() ([]eventlog.Record, error)
		err      error
		revision int64
	}{
		{s.Enable, ErrNoRootUser, 1},
		{func() ([]eventlog.Record, error) { return s.AddUser("", nil, false) }, ErrUserEmpty, 1},
		{func() ([]eventlog.Record, error) { return s.AddUser(long, nil, false) }, ErrNameTooLong, 1},
		{func() ([]eventlog.Record, error) { return s.AddUser("root", []byte("x"), false) }, nil, 2},
		{func() ([]eventlog.Record, error) { return s.AddUser("root", nil, false) }, ErrUserExists, 2},
		{s.Enable, ErrNoRootRole, 2},
		{func() ([]eventlog.Record, error) { return s.GrantRole("nobody", "root") }, ErrUserNotFound, 2},
		{func() ([]eventlog.Record, error) { return s.GrantRole("root", "r") }, ErrRoleNotFound, 2},
		{func() ([]eventlog.Record, error) { return s.GrantRole("root", "root") }, nil, 3},
		{func() ([]eventlog.Record, error) { return s.GrantRole("root", "root") }, nil, 3},
		{s.Disable, nil, 3},
		{s.Enable, nil, 3},
		{s.Enable, nil, 3},
		{func() ([]eventlog.Record, error) { return s.DeleteUser("root") }, ErrInvalidManagement, 3},
		{func() ([]eventlog.Record, error) { return s.RevokeRole("root", "root") }, ErrInvalidManagement, 3},
		{func() ([]eventlog.Record, error) { return s.DeleteRole("root") }, ErrInvalidManagement, 3},
		{func() ([]eventlog.Record, error) { return s.AddRole("") }, ErrRoleEmpty, 3},
		{func() ([]eventlog.Record, error) { return s.AddRole(long) }, ErrNameTooLong, 3},
		{func() ([]eventlog.Record, error) { return s.AddRole("r") }, nil, 4},
		{func() ([]eventlog.Record, error) { return s.AddRole("r") }, ErrRoleExists, 4},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("none", nil) }, ErrPermissionNotGiven, 4},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("none", permission(0, "", "")) }, ErrInvalidManagement, 4},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("none", permission(0, "b", "b")) }, ErrInvalidManagement, 4},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("none", permission(0, "b", "\x00")) }, ErrRoleNotFound, 4},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("r", permission(2, "b", "\x00")) }, nil, 5},
		{func() ([]eventlog.Record, error) { return s.GrantPermission("r", permission(2, "b", "\x00")) }, nil, 6},
		{func() ([]eventlog.Record, error) { return s.RevokePermission("r", []byte("b"), nil) }, ErrPermissionNotGranted, 6},
		{func() ([]eventlog.Record, error) { return s.RevokePermission("none", []byte("b"), nil) }, ErrRoleNotFound, 6},
		{func() ([]eventlog.Record, error) { return s.RevokePermission("r", []byte("b"), []byte{0}) }, nil, 7},
		{func() ([]eventlog.Record, error) { return s.RevokeRole("root", "r") }, ErrRoleNotGranted, 7},
		{func() ([]eventlog.Record, error) { return s.SetPassword("nobody", nil) }, ErrUserNotFound, 7},
		{func() ([]eventlog.Record, error) { return s.DeleteUser("nobody") }, ErrUserNotFound, 7},
		{func() ([]eventlog.Record, error) { return s.DeleteRole("none") }, ErrRoleNotFound, 7},
		{s.Disable, nil, 8},
		{func() ([]eventlog.Record, error) { return s.DeleteUser("root") }, nil, 9},
	} {
		if err := h.do(step.change()); !errors.Is(err, step.err) || s.Revision() != step.revision {
			t.Errorf("step %d: %v at revision %d, want %v at %d", i, err, s.Revision(), step.err, step.revision)
		}
	}
}

// TestLoweredRight: a lower right on the same range replaces the higher one.
func TestLoweredRight(t *testing.T) {
	h := newHistory()
	h.must(t, must(h.state.AddRole("r")), nil)
	for _, p := range []*authpb.Permission{permission(2, "a", "b"), permission(2, "a", "c"), permission(2, "a", ""), permission(0, "a", "b")} {
		h.must(t, must(h.state.GrantPermission("r", p)), nil)
	}
	if got := show(&h.state); !strings.HasSuffix(got, `role "r" READWRITE["a","c") READWRITE["a","") READ["a","b")`) {
		t.Error(got)
	}
}

func must(records []eventlog.Record, err error) []eventlog.Record {
	if err != nil {
		panic(err)
	}
	return records
}

// TestReload: after any history, the records that compaction keeps give the same state
// and the same rights as all records. So do the records and the messages made from a
// state, except for the revisions at which passwords were set.
func TestReload(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHistory()
		s := &h.state
		name := rapid.SampledFrom([]string{"root", "u", "v"})
		key := rapid.SampledFrom([]string{"\x00", "a", "b", "c", "d"})
		end := rapid.SampledFrom([]string{"", "\x00", "b", "c", "d", "e"})
		for range rapid.IntRange(1, 40).Draw(t, "changes") {
			n, m := name.Draw(t, "name"), name.Draw(t, "other")
			p := permission(authpb.Permission_Type(rapid.IntRange(0, 3).Draw(t, "type")), key.Draw(t, "key"), end.Draw(t, "end"))
			changes := []func() ([]eventlog.Record, error){
				s.Enable, s.Disable,
				func() ([]eventlog.Record, error) { return s.AddUser(n, []byte(m), false) },
				func() ([]eventlog.Record, error) { return s.DeleteUser(n) },
				func() ([]eventlog.Record, error) { return s.SetPassword(n, []byte(m)) },
				func() ([]eventlog.Record, error) { return s.GrantRole(n, m) },
				func() ([]eventlog.Record, error) { return s.RevokeRole(n, m) },
				func() ([]eventlog.Record, error) { return s.AddRole(n) },
				func() ([]eventlog.Record, error) { return s.DeleteRole(n) },
				func() ([]eventlog.Record, error) { return s.GrantPermission(n, p) },
				func() ([]eventlog.Record, error) { return s.RevokePermission(n, p.Key, p.RangeEnd) },
				func() ([]eventlog.Record, error) { return s.Login(n, m, s.Revision()) },
			}
			_ = h.do(rapid.SampledFrom(changes).Draw(t, "change")())
		}
		again := h.reload(t)
		if show(&again) != show(s) {
			t.Fatalf("reloaded: %s\nwant %s", show(&again), show(s))
		}
		made := newHistory()
		if err := made.do(s.Records(), nil); err != nil {
			t.Fatal(err)
		}
		users, roles := s.Messages()
		loaded, err := Load(s.Enabled(), s.Revision(), users, roles)
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range []*State{&made.state, &loaded} {
			if got, want := since.ReplaceAllString(show(other), ""), since.ReplaceAllString(show(s), ""); got != want {
				t.Fatalf("copied: %s\nwant %s", got, want)
			}
		}
		for _, user := range s.Users() {
			a := Access{[]byte(key.Draw(t, "asked")), []byte(end.Draw(t, "to")), rapid.Bool().Draw(t, "write")}
			want := naive(s, user, a)
			for _, s := range []*State{s, &again} {
				u, _ := s.User(user)
				if got := s.rightsOf(u).allow(a); got != want {
					t.Fatalf("%s: %q may use [%q,%q) (write %v): %v, want %v", show(s), user, a.Key, a.End, a.Write, got, want)
				}
			}
		}
	})
}

var since = regexp.MustCompile(`since=\d+`)

// naive tries every key of one letter, and the key after it: the ranges of the test end
// only there.
func naive(s *State, user string, a Access) bool {
	in := func(key string, from, end []byte) bool {
		switch {
		case len(end) == 0:
			return key == string(from)
		case isOpen(end):
			return key >= string(from)
		}
		return key >= string(from) && key < string(end)
	}
	u, _ := s.User(user)
	for _, key := range []string{"\x00", "\x00x", "a", "ax", "b", "bx", "c", "cx", "d", "dx", "e", "ex"} {
		if !in(key, a.Key, a.End) && key != string(a.Key) {
			continue
		}
		allowed := false
		for _, name := range u.Roles {
			role, ok := s.Role(name)
			for i := 0; ok && i < len(role.Permissions); i++ {
				p := role.Permissions[i]
				other := authpb.Permission_READ
				if a.Write {
					other = authpb.Permission_WRITE
				}
				allowed = allowed || in(key, p.Key, p.RangeEnd) && (p.PermType == authpb.Permission_READWRITE || p.PermType == other)
			}
		}
		if !allowed {
			return false
		}
	}
	return true
}

// TestCheck: who may do what, apart from ranges of keys.
func TestCheck(t *testing.T) {
	h := newHistory()
	s := &h.state
	for _, name := range []string{"root", "u"} {
		h.must(t, must(s.AddUser(name, nil, false)), nil)
		h.must(t, must(s.AddRole(name)), nil)
		h.must(t, must(s.GrantRole(name, name)), nil)
	}
	h.must(t, must(s.GrantPermission("u", permission(authpb.Permission_READWRITE, "a", "b"))), nil)
	if err := s.Check(nil, nil); err != nil {
		t.Errorf("while authentication is off: %v", err)
	}
	h.must(t, must(s.Enable()), nil)
	now := s.Revision()
	user, root := Caller{Known: true, User: "u", Revision: now}, Caller{Known: true, User: "root", Revision: now}
	old, stranger := Caller{Known: true, User: "root", Revision: now - 1}, Caller{Known: true, User: "stranger", Revision: now}
	inside, outside := []Access{{Key: []byte("a1")}}, []Access{{Key: []byte("a1")}, {Key: []byte("b")}}
	leased := leasesOf{7: {"a1"}, 8: {"a1", "b"}}
	for name, c := range map[string]struct {
		request *Request
		want    error
	}{
		"not looked at":                      {nil, ErrOldRevision},
		"the server itself":                  {internal, nil},
		"nothing":                            {&Request{}, nil},
		"no token":                           {&Request{Keys: inside}, ErrUserEmpty},
		"inside":                             {&Request{Caller: user, Keys: inside}, nil},
		"partly outside":                     {&Request{Caller: user, Keys: outside}, ErrPermissionDenied},
		"root":                               {&Request{Caller: root, Keys: outside}, nil},
		"root of an old revision":            {&Request{Caller: old, Keys: inside}, ErrOldRevision},
		"no such user":                       {&Request{Caller: stranger, Keys: inside}, ErrPermissionDenied},
		"any user: nobody":                   {&Request{Level: AnyUser}, ErrUserEmpty},
		"any user: a deleted user's JWT":     {&Request{Caller: Caller{Known: true, User: "gone", Revision: now - 1}, Level: AnyUser}, ErrOldRevision},
		"any user: a stranger":               {&Request{Caller: stranger, Level: AnyUser}, nil},
		"root only: nobody":                  {&Request{Level: RootRole}, ErrUserEmpty},
		"root only: a stranger":              {&Request{Caller: stranger, Level: RootRole}, ErrUserNotFound},
		"root only: a user":                  {&Request{Caller: user, Level: RootRole}, ErrPermissionDenied},
		"root only: root of an old revision": {&Request{Caller: old, Level: RootRole}, nil},
		"oneself":                            {&Request{Caller: user, Level: RootRole, AboutUser: "u"}, nil},
		"another user":                       {&Request{Caller: user, Level: RootRole, AboutUser: "root"}, ErrPermissionDenied},
		"one's role":                         {&Request{Caller: user, Level: RootRole, AboutRole: "u"}, nil},
		"another role":                       {&Request{Caller: user, Level: RootRole, AboutRole: "root"}, ErrPermissionDenied},
		"a lease of one's keys":              {&Request{Caller: user, Leases: []int64{7}, LeaseWrite: true}, nil},
		"a lease of others' keys, too":       {&Request{Caller: user, Leases: []int64{7, 8}}, ErrPermissionDenied},
		"all leases":                         {&Request{Caller: user, AllLeases: true}, ErrPermissionDenied},
		"all leases: root":                   {&Request{Caller: root, AllLeases: true}, nil},
		"a write of a later revision":        {&Request{Caller: Caller{Known: true, User: "u", Revision: now + 1}, Keys: inside}, nil},
		"a read of a later revision":         {&Request{Caller: Caller{Known: true, User: "u", Revision: now + 1}, Keys: inside, Read: true}, ErrOldRevision},
	} {
		if err := s.Check(c.request, leased); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

type leasesOf map[int64][]string

func (l leasesOf) EachOf(id int64, fn func(string) bool) {
	for _, key := range l[id] {
		if !fn(key) {
			return
		}
	}
}

func (l leasesOf) EachLeased(fn func(string) bool) {
	for _, keys := range l {
		for _, key := range keys {
			if !fn(key) {
				return
			}
		}
	}
}

// BenchmarkCheck has many users. Each has a role of its own, and one role that all
// share.
func BenchmarkCheck(b *testing.B) {
	h := newHistory()
	s := &h.state
	for _, name := range []string{"root", "all"} {
		_ = h.do(s.AddRole(name))
		_ = h.do(s.AddUser(name, nil, false))
		_ = h.do(s.GrantRole(name, name))
	}
	for i := range 5000 {
		name := fmt.Sprintf("tenant%04d", i)
		_ = h.do(s.AddUser(name, nil, true))
		_ = h.do(s.AddRole(name))
		_ = h.do(s.GrantPermission(name, permission(authpb.Permission_READWRITE, "/"+name+"/", "/"+name+"0")))
		_ = h.do(s.GrantRole(name, name))
		_ = h.do(s.GrantRole(name, "all"))
	}
	_ = h.do(s.Enable())
	r := &Request{Caller: Caller{Known: true, User: "tenant2500", Revision: s.Revision()}, Keys: []Access{{Key: []byte("/tenant2500/a"), Write: true}}}
	for b.Loop() {
		if err := s.Check(r, nil); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkColdToken measures how long it takes to find the caller with a token, and to
// check the rights, when the processor's caches hold other data. So it is on most servers,
// and then memory that is read costs more than anything that is computed.
func BenchmarkColdToken(b *testing.B) {
	h := newHistory()
	s := &h.state
	_ = h.do(s.AddUser("root", nil, false))
	_ = h.do(s.GrantRole("root", "root"))
	for i := range 100 {
		name := fmt.Sprint("tenant", i)
		_ = h.do(s.AddUser(name, nil, true))
		_ = h.do(s.AddRole(name))
		_ = h.do(s.GrantPermission(name, permission(authpb.Permission_READWRITE, "/"+name+"/", "/"+name+"0")))
		_ = h.do(s.GrantRole(name, name))
	}
	_ = h.do(s.Enable())
	tokens, token := NewTokens(0), Token("secret", 118)
	for _, login := range must(s.Login("tenant50", "secret", s.Revision())) {
		login.Position = 118
		tokens.Add(&login)
	}
	if _, ok := tokens.Use(s, token); !ok {
		b.Fatal("the token is not valid")
	}
	other := make([]byte, 16<<20)
	var found, checked []time.Duration
	for b.Loop() {
		for i := 0; i < len(other); i += 64 {
			other[i]++
		}
		_ = time.Now() // the next calls take as long as each other
		begun := time.Now()
		c, ok := tokens.UseAgain(s, token)
		found = append(found, time.Since(begun))
		r := &Request{Caller: c, Keys: []Access{{Key: []byte("/tenant50/a")}}, Read: true}
		begun = time.Now()
		err := s.Check(r, nil)
		checked = append(checked, time.Since(begun))
		if !ok || err != nil {
			b.Fatal(ok, err)
		}
	}
	for unit, took := range map[string][]time.Duration{"ns/token": found, "ns/check": checked} {
		slices.Sort(took)
		b.ReportMetric(float64(took[len(took)/2].Nanoseconds()), unit)
	}
}

// TestEmptyPermission: a snapshot of an old etcd may have a range that ends before it begins.
func TestEmptyPermission(t *testing.T) {
	h := newHistory()
	s := &h.state
	role := &Role{Name: "r", Permissions: []*authpb.Permission{permission(2, "b", "a"), permission(2, "c", "c"), permission(2, "d", "")}}
	h.must(t, []eventlog.Record{role.record(s.next())}, nil)
	h.must(t, must(s.AddUser("u", nil, false)), nil)
	h.must(t, must(s.GrantRole("u", "r")), nil)
	for key, want := range map[string]bool{"b": false, "c": false, "d": true} {
		if _, _, got := s.Writable("u", key); got != want {
			t.Errorf("the user may write %s: %v", key, got)
		}
	}
}
