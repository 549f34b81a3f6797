package inspect_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteEarlierAtRevision(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, early = "/registry/namespaces/shop", "/registry/configmaps/shop/early"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(early, "v1", "ConfigMap", "", "")
	s.Remove(early)
	s.Set("/other", "") // 5
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Remove(namespace)
	s.Undeletes("ns/shop", "shop", clitest.ExitOK, "add --revision=5")
	s.Undeletes("ns/shop --revision=5", "shop", clitest.ExitOK, "configmap/early -n shop", "any of: earlier")
	s.Undeletes("ns/shop --revision=5 --include=earlier", "shop early", clitest.ExitOK)
	s.Undeletes("ns/shop --revision=4 --include=earlier", "shop", clitest.ExitOK, "deleted before revision 4 are not included")
}

func TestUndeleteNamesObjectsDeletedAgain(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, app = "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Remove(namespace)
	s.Remove(app)
	s.Object(namespace, "v1", "Namespace", "", "")
	const warning = "configmap/app -n shop was created and deleted again since"
	if _, stderr, code := clitest.Run(t, nil, "undelete", "ns/shop", "--from="+s.Endpoint); code != clitest.ExitOK || strings.Contains(stderr, warning) {
		t.Errorf("after one deletion: exit code %d:\n%s", code, stderr)
	}
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"new"}`)
	s.Remove(app)
	s.Undeletes("ns/shop", "app", clitest.ExitOK, warning)
	if out := s.Undeletes("cm/app -n shop", "app", clitest.ExitOK); !strings.Contains(out, "a: new") {
		t.Errorf("by name, the newer version is missing:\n%s", out)
	}
}

func TestUndeleteReportsBackupsWithoutHeader(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+filepath.Join(dir, "sound.db")+" --endpoints="+s.Endpoint)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "empty.db"), nil, 0o600))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "zeros.db"), make([]byte, 8192), 0o600))
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --from="+dir, "objects printed: 1", "empty.db was left out", "zeros.db was left out")
}
