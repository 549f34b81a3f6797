package cmd

import (
	"strings"
	"testing"
)

// TestUndeleteAcrossGap: adding a backup does not hide the newer objects that the server has
// of a namespace whose deletion began before the last compaction.
func TestUndeleteAcrossGap(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	const namespace, maps = "/registry/namespaces/shop", "/registry/configmaps/shop/"
	write := func(name, value string) { s.object(maps+name, "v1", "ConfigMap", "", `,"data":{"k":"`+value+`"}`) }
	s.object(namespace, "v1", "Namespace", "", "") // 2
	write("a", "only-in-backup")
	write("b", "outdated")
	s.save(dir, 4, 6)
	write("b", "changed")
	write("c", "created")
	s.object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T07:00:00Z",`, "")
	s.remove(maps + "a")
	s.put("/other", "") // 9
	_, err := s.Compact(t.Context(), 9)
	must(t, err)
	s.remove(maps + "b")
	s.remove(maps + "c")
	s.remove(namespace)

	code, stdout, stderr := outcome(t, t.TempDir(), "undelete", "ns/shop", "--from="+dir, "--from="+s.endpoint)
	for _, want := range []string{"k: only-in-backup", "k: changed", "k: created", "objects printed: 4", "may be missing or outdated"} {
		if code != exitOK || !strings.Contains(stdout+stderr, want) {
			t.Errorf("exit code %d, want %q in:\n%s%s", code, want, stdout, stderr)
		}
	}
}
