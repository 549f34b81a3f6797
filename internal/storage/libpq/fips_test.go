package libpq

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"testing"
)

func TestNoMD5LoginInFIPSMode(t *testing.T) {
	if !fips140.Enforced() {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only", "PGREQUIREAUTH=")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	u, err := Parse("postgres://user@127.0.0.1:1/data?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	if c, err := u.Config(); err != nil || c.RequireAuth != "!md5" {
		t.Errorf("MD5 is allowed, or: %v", err)
	}
}
