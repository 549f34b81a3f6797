package inspect_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestWebBetweenBackups: the page claims no more about a deletion between two backups than log does.
func TestWebBetweenBackups(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const namespace, app = "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(app, "v1", "ConfigMap", "", "")
	s.Save(dir, 3, 6)
	s.Remove(app) // 4
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "") // 6
	s.CompactAll()
	s.Save(dir, 7, 12)

	const between = " between 2026-01-02 06:00:00 and 12:00:00 UTC"
	v := clitest.Visit(t, dir)
	v.Matches("/object?key="+app, "\n4-7"+between+"\ndeleted", "\n3 2026-01-02 06:00:00 UTC or earlier", "Last known version, as of revision 3", "!Revision 7")
	v.Matches("/object?revision=5&key="+namespace, "\n4-5"+between, "with this namespace 1\n+configmap/app"+between, "may have been deleted earlier")
	v.Matches("/changes?deleted", "namespace/shop"+between, "!configmap/app")

	s.Object(app, "v1", "ConfigMap", "", `,"data":{"k":"old"}`) // 8
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"k":"new"}`)
	v = clitest.Visit(t, dir, "--from="+s.Endpoint)
	v.Matches("/object?key="+app, "!keelson undelete")
	v.Matches("/object?revision=8&key="+app, `--revision=8 .*\| kubectl replace`)
}

// TestWebAfterCompaction: the page keeps the changes that it has seen, but offers nothing that is gone.
func TestWebAfterCompaction(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace = "/registry/namespaces/shop"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/blog/kept", "v1", "ConfigMap", "", "")
	s.Remove(namespace)
	v := clitest.Visit(t, s.Endpoint)
	v.Matches("/", "deleted · list its contents", "!compacted")
	s.CompactAll()
	testaid.Eventually(t, "the page marks the compacted deletion", func() bool { return strings.Contains(v.Get("/"), "deleted · compacted") })
	v.Matches("/", "namespace/shop.*\ncreated · compacted", "configmap/kept.*\ncreated\n", "!list its contents")
	v.Matches("/objects?q=shop", "deleted · compacted")
}

func TestWebNamesBackupsLeftOut(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Save(dir, 2, 6)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "cut.db"), []byte("not a backup"), 0o600))
	v := clitest.Visit(t, dir)
	for _, path := range []string{"/", "/object?key=/registry/configmaps/shop/app"} {
		v.Matches(path, `sources left out: 1, such as \S*/cut\.db; `)
	}
}
