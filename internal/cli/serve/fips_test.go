package serve_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestNativePasswordInFIPSMode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db, dir := mytest.ForTest(t), testaid.ShortDir(t)
	want := clitest.Ready
	if db.IsMariaDB() {
		want = "GODEBUG=fips140=only forbids"
	}
	clitest.StartProcess(t, dir, []string{"GODEBUG=fips140=only"}, "--datastore="+db.URL("keelson"), "--listen-client-urls=unix://"+dir+"/k.sock").Says(want)
}
