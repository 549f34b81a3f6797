package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestWebBetweenBackups: the page claims no more about a deletion between two backups than log does.
func TestWebBetweenBackups(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	const namespace, app = "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.object(namespace, "v1", "Namespace", "", "") // 2
	s.object(app, "v1", "ConfigMap", "", "")
	s.save(dir, 3, 6)
	s.remove(app) // 4
	s.remove(namespace)
	s.object(namespace, "v1", "Namespace", "", "") // 6
	s.compactAll()
	s.save(dir, 7, 12)

	const between = " between 2026-01-02 06:00:00 and 12:00:00 UTC"
	v := visit(t, dir)
	v.matches("/object?key="+app, "\n4-7"+between+"\ndeleted", "\n3 2026-01-02 06:00:00 UTC or earlier", "Last known version, as of revision 3", "!Revision 7")
	v.matches("/object?revision=5&key="+namespace, "\n4-5"+between, "with this namespace 1\n+configmap/app"+between, "may have been deleted earlier")
	v.matches("/changes?deleted", "namespace/shop"+between, "!configmap/app")

	s.object(app, "v1", "ConfigMap", "", `,"data":{"k":"old"}`) // 8
	s.object(app, "v1", "ConfigMap", "", `,"data":{"k":"new"}`)
	v = visit(t, dir, "--from="+s.endpoint)
	v.matches("/object?key="+app, "!keelson undelete")
	v.matches("/object?revision=8&key="+app, `--revision=8 .*\| kubectl replace`)
}

// TestWebAfterCompaction: the page keeps the changes that it has seen, but offers nothing that is gone.
func TestWebAfterCompaction(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace = "/registry/namespaces/shop"
	s.object(namespace, "v1", "Namespace", "", "")
	s.object("/registry/configmaps/blog/kept", "v1", "ConfigMap", "", "")
	s.remove(namespace)
	v := visit(t, s.endpoint)
	v.matches("/", "deleted · list its contents", "!compacted")
	s.compactAll()
	testaid.Eventually(t, "the page marks the compacted deletion", func() bool { return strings.Contains(v.get("/"), "deleted · compacted") })
	v.matches("/", "namespace/shop.*\ncreated · compacted", "configmap/kept.*\ncreated\n", "!list its contents")
	v.matches("/objects?q=shop", "deleted · compacted")
}

func TestWebNamesBackupsLeftOut(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.save(dir, 2, 6)
	must(t, os.WriteFile(filepath.Join(dir, "cut.db"), []byte("not a backup"), 0o600))
	v := visit(t, dir)
	for _, path := range []string{"/", "/object?key=/registry/configmaps/shop/app"} {
		v.matches(path, `sources left out: 1, such as \S*/cut\.db; `)
	}
}
