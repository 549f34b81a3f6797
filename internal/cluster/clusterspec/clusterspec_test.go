package clusterspec

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"testing"
)

func TestHashIDInFIPSMode(t *testing.T) {
	if id := HashID("abc"); id != 0xa9993e364706816a {
		t.Errorf("got %x", id)
	}
	if !fips140.Enforced() {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
}
