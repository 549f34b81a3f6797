package transfer_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestExportToKineNamesTheVariable: KEELSON_FROM may be left from an import, and then changes the source.
func TestExportToKineNamesTheVariable(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string]bool{"KEELSON_FROM=missing.db": true, "KEELSON_FROM=": false} {
		cmd := clitest.Command(t.TempDir(), "export", "--to=kine:sqlite://state.db")
		cmd.Env = append(cmd.Env, variable)
		out, err := cmd.CombinedOutput()
		if err == nil || strings.Contains(string(out), "KEELSON_FROM selects the source") != want {
			t.Errorf("%s: %v: %s", variable, err, out)
		}
	}
}
