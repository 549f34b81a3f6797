package auth

import (
	"crypto/sha256"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestLoginAge: replayed logins expire on time, and a wrong clock cannot lock users out.
func TestLoginAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ago := func(d time.Duration) int64 { return time.Now().Add(-d).Unix() }
		for name, c := range map[string]struct {
			stamp    int64
			caughtUp bool
			ended    bool
		}{
			"replayed at a restart": {ago(time.Hour), false, true},
			"recent, at a restart":  {ago(time.Minute), false, false},
			"from a slow clock":     {ago(time.Hour), true, false},
			"from a fast clock":     {ago(-time.Hour), false, false},
			"from an older release": {0, false, false},
		} {
			tokens := NewTokens(0)
			if c.caughtUp {
				tokens.CaughtUp(time.Now())
			}
			tokens.Add(&eventlog.Record{Kind: eventlog.KindLogin, Key: make([]byte, sha256.Size+1), TTL: c.stamp})
			if l := tokens.all[tokenHash{}]; tokens.ended(l, 0) != c.ended || !tokens.ended(l, DefaultTokenTTL+1) {
				t.Errorf("a login %s was last used at %v", name, time.Duration(l.used.Load()))
			}
		}
	})
}
