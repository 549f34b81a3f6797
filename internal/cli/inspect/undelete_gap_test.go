package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteAcrossGap: adding a backup does not hide the newer objects that the server has
// of a namespace whose deletion began before the last compaction.
func TestUndeleteAcrossGap(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const namespace, maps = "/registry/namespaces/shop", "/registry/configmaps/shop/"
	write := func(name, value string) { s.Object(maps+name, "v1", "ConfigMap", "", `,"data":{"k":"`+value+`"}`) }
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	write("a", "only-in-backup")
	write("b", "outdated")
	s.Save(dir, 4, 6)
	write("b", "changed")
	write("c", "created")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T07:00:00Z",`, "")
	s.Remove(maps + "a")
	s.Set("/other", "") // 9
	_, err := s.Compact(t.Context(), 9)
	testaid.Must(t, err)
	s.Remove(maps + "b")
	s.Remove(maps + "c")
	s.Remove(namespace)

	code, stdout, stderr := clitest.Exec(t, t.TempDir(), "undelete", "ns/shop", "--from="+dir, "--from="+s.Endpoint)
	for _, want := range []string{"k: only-in-backup", "k: changed", "k: created", "objects printed: 4", "may be missing or outdated"} {
		if code != clitest.ExitOK || !strings.Contains(stdout+stderr, want) {
			t.Errorf("exit code %d, want %q in:\n%s%s", code, want, stdout, stderr)
		}
	}
}
