package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// TestLateLogin: a login that an instance applies late has only the rest of its lifetime.
func TestLateLogin(t *testing.T) {
	for _, c := range []struct {
		late, unused time.Duration
		valid        bool
	}{
		{0, 299 * time.Second, true},
		{200 * time.Second, 99 * time.Second, true},
		{200 * time.Second, 102 * time.Second, false},
		{time.Hour, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &memlog.Disk{}
			one, two := open(t, disk, Options{}), open(t, disk, Options{})
			synctest.Wait() // a store catches up once when it starts
			one.withUsers()
			login, err := one.ChangeAuth(auth.Internal(t.Context()), func(s *auth.State) ([]eventlog.Record, error) {
				return s.Login("u", "secret", s.Revision())
			})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(c.late)
			if two.current().position >= login.Position {
				t.Fatal("the second instance does not lag")
			}
			if err := two.Fence(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(c.unused)
			if _, ok := two.UseToken(t.Context(), auth.Token("secret", login.Position)); ok != c.valid {
				t.Errorf("applied after %v and unused for %v: valid is %t", c.late, c.unused, ok)
			}
		})
	}
}
