package inspect_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestSeveralBackups: several backups and the server together form one history, in which
// the commands mark the parts that none of them has.
func TestSeveralBackups(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/shop/b"
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"1"}`) // 2
	s.Object(b, "v1", "ConfigMap", "", `,"data":{"k":"gone"}`)
	first := s.Save(dir, 3, 6)
	s.Remove(b) // 4
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"2"}`)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"3"}`) // 6
	_, err := s.Compact(t.Context(), 6)
	testaid.Must(t, err)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"4"}`) // 7
	second := s.Save(dir, 7, 12)
	s.Object(a, "v1", "ConfigMap", managed("ci", "05"), `,"data":{"k":"5"}`) // 8

	const log = `REVISION   TIME                               BY        OBJECT                CHANGE
2          until 2026-01-02T06:00:00Z         unknown   configmap/a -n shop   created
3          until 2026-01-02T06:00:00Z         unknown   configmap/b -n shop   created
6          2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/a -n shop   since revision 3: data.k: "1" → "3"
4-6        2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/b -n shop   deleted
7          2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/a -n shop   data.k: "3" → "4"
`
	lines := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	code, stdout, stderr := clitest.Exec(t, t.TempDir(), "log", "-n", "shop", "--from="+dir)
	if code != clitest.ExitOK || lines(stdout) != lines(log) || stderr != "" {
		t.Errorf("log: exit code %d\n%s%s", code, stdout, stderr)
	}
	code, stdout, _ = clitest.Exec(t, t.TempDir(), "log", "-n", "shop", "--from="+filepath.Join(dir, "*.db"), "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.HasPrefix(lines(stdout), lines(log)+" 8 2026-01-02T03:04:05Z ci configmap/a") {
		t.Errorf("log of backups and the server: exit code %d\n%s", code, stdout)
	}
	gone := "apiVersion: v1\ndata:\n  k: gone\nkind: ConfigMap\nmetadata:\n  name: b\n  namespace: shop\nkeelson: objects printed: 1\n" +
		"keelson: warning: configmap/b -n shop may be outdated: its deletion began in a gap of the history, so changes after revision 3 are unknown\n"
	clitest.Finds(t, dir, gone, "undelete", "cm/b", "-n", "shop", "--from="+s.Endpoint)
	clitest.Finds(t, dir, gone, "undelete", "cm/b", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"4\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n---\n"+
		strings.Replace(gone, "printed: 1", "printed: 2", 1), "undelete", "cm/b", "cm/a", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"4\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\nkeelson: objects printed: 1\n"+
		"keelson: warning: 1 more objects of these types were deleted before the end of PLACE; to print them, name each (keelson log lists them)\n",
		"undelete", "cm", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"1\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n"+
		"keelson: warning: the history has a gap after revision 3, so the selected state may be much older than 2026-01-02T08:00:00Z; "+
		"keelson log shows the known changes\n"+
		"keelson: using revision 3, the newest one known to be from 2026-01-02T08:00:00Z or earlier\nkeelson: objects printed: 1\n",
		"undelete", "cm/a", "-n", "shop", "--at=2026-01-02T08:00:00Z")
	clitest.Finds(t, dir, "keelson: revision 5: it was compacted: no backup has it; the nearest ones that are known are 3 and 6\nexit code 1\n", "get", "cm/a", "-n", "shop", "--revision=5")
	clitest.Finds(t, dir, "NAME          CREATED                REVISION   SIZE\nconfigmap/a   2026-01-02T03:04:00Z   8          260 B\n", "ls", "-n", "shop", "--from="+s.Endpoint)
	clitest.Finds(t, dir, "configmap/a\n", "get", "cm", "-n", "shop", "-o", "name")
	clitest.Finds(t, dir, "PLACE/"+filepath.Base(second)+": 1 objects, revision 7: all is well\n", "check", "--objects")
	clitest.PrintsLine(t, clitest.ExitUsage, "no file matches "+dir+"/*.snap", "log", "--from="+dir+"/*.snap")
	clitest.PrintsLine(t, clitest.ExitFailed, "none.db: no such file", "log", "--from="+dir, "--from=none.db")

	page := clitest.Visit(t, dir, "--from="+s.Endpoint).Get("/changes")
	if !strings.Contains(page, "since revision 3: data.k") {
		t.Errorf("the page does not say since when:\n%s", page)
	}

	// The server that was restored from the first backup lacks the changes in the second
	// one.
	restored := filepath.Join(t.TempDir(), "data")
	clitest.MustRun(t, "snapshot", "restore", first, "--data-dir", restored, "--bump-revision=1000", "--mark-compacted")
	code, stdout, stderr = clitest.Exec(t, t.TempDir(), "log", "cm/a", "-n", "shop", "--from="+dir, "--from="+restored)
	if code != clitest.ExitOK || strings.Count(stdout, "\n") != 2 || !strings.Contains(stderr, second+" was left out: it has another history") || strings.Contains(stderr, first) {
		t.Errorf("log of restored data: exit code %d\n%s%s", code, stdout, stderr)
	}
}

// TestRecreatedBetweenBackups: undelete does not invent the revision of a deletion that no backup
// has, and the command that it advises warns about the gap.
func TestRecreatedBetweenBackups(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const namespace, a = "/registry/namespaces/shop", "/registry/configmaps/shop/a"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"1"}`)
	s.Save(dir, 3, 6)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"2"}`)
	s.Remove(a)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/other/b", "v1", "ConfigMap", "", "") // 8
	_, err := s.Compact(t.Context(), 8)
	testaid.Must(t, err)
	s.Save(dir, 8, 12)

	for flag, want := range map[string]string{
		"--show-secrets": "was deleted in a gap of the history, after revision 3, and created again",
		"--revision=3":   "after revision 3; objects created or changed since then may be missing or outdated",
	} {
		if code, _, stderr := clitest.Exec(t, t.TempDir(), "undelete", "ns/shop", "--from="+dir, flag); code != clitest.ExitOK || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d\n%s", flag, code, stderr)
		}
	}
}
