package store

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

type authChange = func(*auth.State) ([]eventlog.Record, error)

// manage makes changes as the server itself, which needs no rights.
func (f *fixture) manage(changes ...authChange) {
	f.t.Helper()
	for i, change := range changes {
		if _, err := f.ChangeAuth(auth.Internal(f.t.Context()), change); err != nil {
			f.t.Fatalf("change %d: %v", i, err)
		}
	}
}

// withUsers adds root, and u, who may write below a, and turns authentication on.
func (f *fixture) withUsers() {
	f.t.Helper()
	f.manage(
		func(s *auth.State) ([]eventlog.Record, error) { return s.AddUser("root", nil, false) },
		func(s *auth.State) ([]eventlog.Record, error) { return s.GrantRole("root", "root") },
		func(s *auth.State) ([]eventlog.Record, error) { return s.AddUser("u", nil, false) },
		func(s *auth.State) ([]eventlog.Record, error) { return s.AddRole("r") },
		func(s *auth.State) ([]eventlog.Record, error) {
			return s.GrantPermission("r", &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("b")})
		},
		func(s *auth.State) ([]eventlog.Record, error) { return s.GrantRole("u", "r") },
		(*auth.State).Enable,
	)
}

// as returns a context in which a user writes or reads a key.
func (f *fixture) as(user, key string, write bool) context.Context {
	return auth.WithRequest(f.t.Context(), &auth.Request{
		Caller: auth.Caller{Known: true, User: user, Revision: f.Auth().Revision()},
		Keys:   []auth.Access{{Key: []byte(key), Write: write}}, Read: !write,
	})
}

// TestRightsOfTheStateItself: a request is checked on the state from which it is
// answered, whichever instance has changed the rights.
func TestRightsOfTheStateItself(t *testing.T) {
	disk := &memlog.Disk{}
	one, two := open(t, disk, Options{}), open(t, disk, Options{})
	put := func(f *fixture, ctx context.Context, key string) error {
		_, err := f.Put(ctx, &pb.PutRequest{Key: []byte(key)})
		return err
	}
	get := func(f *fixture, ctx context.Context, key string) error {
		_, err := f.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
		return err
	}
	if err := put(one, t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	one.withUsers()
	// Store two has not seen the change yet, and the requests arrived while authentication
	// was off.
	if err := put(two, t.Context(), "a"); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("a write without a caller: %v", err)
	}
	if err := get(two, t.Context(), "a"); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("a read without a caller: %v", err)
	}
	for _, f := range []*fixture{one, two} {
		if err := errors.Join(put(f, f.as("u", "a", true), "a"), get(f, f.as("u", "a", false), "a"), put(f, f.as("root", "b", true), "b")); err != nil {
			t.Error(err)
		}
		if err := put(f, f.as("u", "b", true), "b"); !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("a write outside: %v", err)
		}
		if err := get(f, f.as("u", "b", false), "b"); !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("a read outside: %v", err)
		}
	}
	writing, reading := two.as("u", "a", true), two.as("u", "a", false)
	one.manage(func(s *auth.State) ([]eventlog.Record, error) { return s.RevokeRole("u", "r") })
	if err := put(two, writing, "a"); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("a write with the old rights: %v", err)
	}
	if err := get(two, reading, "a"); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("a read with the old rights: %v", err)
	}
}

// TestLogin: each instance knows the tokens of all instances, and waits for one that it
// has not seen yet.
func TestLogin(t *testing.T) {
	disk := &memlog.Disk{}
	one, two := open(t, disk, Options{}), open(t, disk, Options{})
	one.withUsers()
	login, err := one.ChangeAuth(auth.Internal(t.Context()), func(s *auth.State) ([]eventlog.Record, error) {
		return s.Login("u", "secret", s.Revision())
	})
	if err != nil {
		t.Fatal(err)
	}
	token := auth.Token("secret", login.Position)
	for _, f := range []*fixture{two, one} {
		if c, ok := f.UseToken(t.Context(), token); !ok || c.User != "u" {
			t.Errorf("%q is of %+v, %v", token, c, ok)
		}
	}
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, ok := one.UseToken(short, auth.Token("secret", login.Position+1)); ok || short.Err() == nil {
		t.Errorf("a token of a future login is valid, or the store did not wait for it: %v", ok)
	}
	if _, ok := open(t, disk, Options{}).UseToken(t.Context(), token); ok {
		t.Error("a token is valid after a restart")
	}
}

// TestAuthSurvivesCompaction: users and roles exist after a restart, and records
// without an effect are deleted.
func TestAuthSurvivesCompaction(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	f.put("a", "1")
	f.withUsers()
	for range 100 {
		f.manage(
			func(s *auth.State) ([]eventlog.Record, error) { return s.AddUser("v", nil, false) },
			func(s *auth.State) ([]eventlog.Record, error) { return s.Login("v", "secret", s.Revision()) },
			func(s *auth.State) ([]eventlog.Record, error) { return s.DeleteUser("v") },
		)
	}
	revision := f.Auth().Revision()
	if _, err := f.Compact(auth.Internal(t.Context()), &pb.CompactionRequest{Revision: 2, Physical: true}); err != nil {
		t.Fatal(err)
	}
	if kept := disk.Records(); kept != 7 { // a put, two users, a role, the switch, the newest deletion, the compaction
		t.Errorf("%d records are left", kept)
	}
	again := open(t, disk, Options{}).Auth()
	if !again.Enabled() || again.Revision() != revision || !slices.Equal(again.Users(), []string{"root", "u"}) || !again.HasRole("u", "r") {
		t.Errorf("after a restart: enabled %v, revision %d (was %d), users %q", again.Enabled(), again.Revision(), revision, again.Users())
	}
}
