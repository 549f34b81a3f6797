package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// TestLostAuthEnableIsLogged: a failover or a restored dump can turn authentication off under a running server.
func TestLostAuthEnableIsLogged(t *testing.T) {
	t.Parallel()
	db := pgtest.ForTest(t)
	a := startInstance(t, db, "a")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(a.UserAdd(ctx, "root", "secret"))
	must(a.UserGrantRole(ctx, "root", "root"))
	must(a.AuthEnable(ctx))
	fallBack(t, db, 1, 0)
	waitLog(ctx, t, a, logOpenAgain)
	logged, stop := context.WithCancel(ctx)
	stop() // the warning comes first
	waitLog(logged, t, a, "authentication is now off")
}
