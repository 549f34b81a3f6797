package transfer

import (
	"os"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// TestDropInRestoreWhileRunning: keelson exits with an error when kine can use its data again.
func TestDropInRestoreWhileRunning(t *testing.T) {
	forTenants(t, func(t *testing.T, n tenant) {
		k := n.launch(t, harness.KeelsonBinary(t))
		k.await(t)
		if n.file == "" {
			n.run(t, "DROP TABLE kine; CREATE TABLE kine (id integer, name text)")
		} else {
			check(t, os.Rename(n.file+".before-keelson", n.file))
		}
		k.exits(t, "a restore or an export")
		if k.Stop() == nil {
			t.Error("the exit code is 0")
		}
	})
}
