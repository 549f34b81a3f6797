package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUndeleteEarlierAtRevision(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, early = "/registry/namespaces/shop", "/registry/configmaps/shop/early"
	s.object(namespace, "v1", "Namespace", "", "") // 2
	s.object(early, "v1", "ConfigMap", "", "")
	s.remove(early)
	s.put("/other", "") // 5
	s.remove(namespace)
	s.object(namespace, "v1", "Namespace", "", "")
	s.remove(namespace)
	s.undeletes("ns/shop", "shop", exitOK, "add --revision=5")
	s.undeletes("ns/shop --revision=5", "shop", exitOK, "configmap/early -n shop", "any of: earlier")
	s.undeletes("ns/shop --revision=5 --include=earlier", "shop early", exitOK)
	s.undeletes("ns/shop --revision=4 --include=earlier", "shop", exitOK, "deleted before revision 4 are not included")
}

func TestUndeleteNamesObjectsDeletedAgain(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, app = "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.object(namespace, "v1", "Namespace", "", "")
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.remove(namespace)
	s.remove(app)
	s.object(namespace, "v1", "Namespace", "", "")
	const warning = "configmap/app -n shop was created and deleted again since"
	if _, stderr, code := keelson(t, nil, "undelete", "ns/shop", "--from="+s.endpoint); code != exitOK || strings.Contains(stderr, warning) {
		t.Errorf("after one deletion: exit code %d:\n%s", code, stderr)
	}
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"new"}`)
	s.remove(app)
	s.undeletes("ns/shop", "app", exitOK, warning)
	if out := s.undeletes("cm/app -n shop", "app", exitOK); !strings.Contains(out, "a: new") {
		t.Errorf("by name, the newer version is missing:\n%s", out)
	}
}

func TestUndeleteReportsBackupsWithoutHeader(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	prints(t, exitOK, "snapshot save "+filepath.Join(dir, "sound.db")+" --endpoints="+s.endpoint)
	must(t, os.WriteFile(filepath.Join(dir, "empty.db"), nil, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "zeros.db"), make([]byte, 8192), 0o600))
	prints(t, exitOK, "undelete cm/app -n shop --from="+dir, "objects printed: 1", "empty.db was left out", "zeros.db was left out")
}
