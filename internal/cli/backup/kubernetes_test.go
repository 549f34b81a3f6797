package backup_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

var restoredAt = regexp.MustCompile(`revision (\d+), compacted (\d+)`)

// raisedBy runs a restore, and returns the revision up to which it has compacted the data.
func raisedBy(t *testing.T, line string) int64 {
	t.Helper()
	compacted, _ := strconv.ParseInt(restoredAt.FindStringSubmatch(clitest.Prints(t, clitest.ExitOK, line))[2], 10, 64)
	return compacted
}

func snapshotWith(t *testing.T, key, value string) string {
	t.Helper()
	s, file := clitest.NewStore(t), t.TempDir()+"/s.db"
	s.Set(key, value)
	clitest.MustRun(t, "snapshot", "save", file, "--endpoints="+s.Endpoint)
	return file
}

func TestRestoreRaisesRevisionOfKubernetes(t *testing.T) {
	t.Parallel()
	file, dir := snapshotWith(t, "/shop/pods/a/b", "k8s\x00pod"), t.TempDir()
	restore := "snapshot restore " + file + " --force --data-dir="
	first := raisedBy(t, restore+dir)
	if second := raisedBy(t, restore+dir); first < bump.Restore || second <= first {
		t.Errorf("two restores compact up to %d and %d", first, second)
	}
	shows(t, clitest.ExitOK, "import --force --from="+file+" --to="+dir, "raises the revision", "~goes back")
	shows(t, clitest.ExitOK, "check --data-dir="+dir, "~compacted 0")
	shows(t, clitest.ExitOK, "import --force --bump-revision=0 --from="+file+" --to="+dir, "goes back")
	shows(t, clitest.ExitOK, "import --force --from="+file+" --to="+dir, "~raises the revision")

	clitest.Prints(t, clitest.ExitOK, restore+t.TempDir()+" --bump-revision=0", "revision 2, compacted 0")
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+snapshotWith(t, "/app", "v")+" --data-dir="+t.TempDir(), "revision 2, compacted 0")
}

func TestNodesGetSameRevision(t *testing.T) {
	t.Parallel()
	file, dir := snapshotWith(t, "/registry/pods/a/b", "{}"), t.TempDir()
	restore := func(name string) string {
		const cluster = " --initial-cluster=a=unix:///a,b=unix:///b"
		return fmt.Sprintf("snapshot restore %s --force --data-dir=%s/%s --name=%[3]s", file, dir, name) + cluster
	}
	a := raisedBy(t, restore("a"))
	if b, again := raisedBy(t, restore("b")), raisedBy(t, restore("a")); a < bump.Restore || b != a || again != a {
		t.Errorf("the nodes compact up to %d and %d, and a repeated restore up to %d", a, b, again)
	}
	seen := raisedBy(t, restore("a")+fmt.Sprintf(" --mark-compacted --bump-revision=%d", a))
	flags := regexp.MustCompile(` --bump-revision=\d+ --mark-compacted`).FindString(clitest.Prints(t, clitest.ExitFailed, restore("a")))
	if a, b := raisedBy(t, restore("a")+flags), raisedBy(t, restore("b")+flags); a <= seen || b != a {
		t.Errorf("after revision %d, the advice leads to %d and %d", seen, a, b)
	}
}
