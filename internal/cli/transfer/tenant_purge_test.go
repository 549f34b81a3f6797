package transfer_test

import (
	"path/filepath"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTenantPurges: a purge follows its tenant, and so does the finding that a restore has brought its value back.
func TestTenantPurges(t *testing.T) {
	t.Parallel()
	first, root := sharedServer(t)
	second, _ := sharedServer(t)
	file := filepath.Join(t.TempDir(), "shop.db")
	run := func(at, line string, texts ...string) {
		clitest.Prints(t, clitest.ExitOK, line+" "+rootAt+at, texts...)
	}
	put := func(key, value string) {
		_, err := root.Put(t.Context(), key, value)
		testaid.Must(t, err)
	}
	run(first, "tenant create shop")
	put("/shop/db", "leaked")
	put("/shop/same", "kept")
	run(first, "tenant backup shop "+file)
	put("/shop/db", "rotated")
	run(first, "purge /shop/ --yes")
	run(first, "tenant move shop --to-user=root:secret --to="+second)
	clitest.Settles(t, clitest.ExitOK, "status "+rootAt+second, "~/shop/")

	run(second, "tenant restore shop --force "+file, "current again, as in /shop/db")
	clitest.Settles(t, clitest.ExitFailed, "status "+rootAt+second, "current again in /shop/db.")
	clitest.Settles(t, clitest.ExitOK, "status --user=app:secret --endpoints="+second, "~/shop/")
	run(second, "tenant move shop --to-user=root:secret --to="+first)
	clitest.Settles(t, clitest.ExitFailed, "status "+rootAt+first, "current again in /shop/db.")
	put("/shop/db", "rotated")
	run(first, "purge /shop/db --yes")
	clitest.Settles(t, clitest.ExitOK, "status "+rootAt+first, "~/shop/")
}

func TestLedgerChecksRights(t *testing.T) {
	t.Parallel()
	endpoint, _ := sharedServer(t)
	clitest.Prints(t, clitest.ExitOK, "purge /app/a /hidden/a --ignore-not-found --yes "+rootAt+endpoint)
	app, anonymous := clitest.LogIn(t, endpoint, "app").ActiveConnection(), clitest.Connect(t, endpoint).ActiveConnection()
	own, err := ledger.List(t.Context(), app, pack.Ranges{{From: "/app/", End: "/app0"}})
	if keys := own.Ranges(); err != nil || !keys.Has("/app/a") || keys.Has("/hidden/a") {
		t.Errorf("a user's own purges: %v, %v", keys, err)
	}
	for conn, want := range map[*grpc.ClientConn]codes.Code{app: codes.PermissionDenied, anonymous: codes.InvalidArgument} {
		all, listErr := ledger.List(t.Context(), conn, pack.Everything)
		_, err := ledger.Exchange(t.Context(), conn, nil)
		if len(all) > 0 || status.Code(listErr) != want || status.Code(err) != want {
			t.Errorf("%v, %v and %v, want %v", all, listErr, err, want)
		}
	}
}
