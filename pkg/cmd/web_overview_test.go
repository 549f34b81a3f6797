package cmd

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/version"
)

// matches checks the text of a page against patterns. One that begins with ! must not match.
func (v *visitor) matches(path string, patterns ...string) {
	v.t.Helper()
	text := v.get(path)
	for _, pattern := range patterns {
		expr, negated := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile(expr).MatchString(text) == negated {
			v.t.Errorf("%s fails %q:\n%s", path, pattern, text)
		}
	}
}

// busyStore has an edit and a deletion that are followed by status updates, and by the deletion
// of the namespace shop with its 12 objects.
func busyStore(s *kubeStore) {
	created := fmt.Sprintf(`"creationTimestamp":%q,`, time.Now().Add(-10*24*time.Hour-time.Hour).UTC().Format(time.RFC3339))
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	deployment := func(replicas, ready int) {
		s.object("/registry/deployments/blog/web", "apps/v1", "Deployment", created,
			fmt.Sprintf(`,"spec":{"replicas":%d},"status":{"readyReplicas":%d}`, replicas, ready))
	}
	deployment(1, 0)
	deployment(3, 1)
	for ready := range 55 {
		deployment(3, ready+2)
	}
	s.object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	for _, key := range []string{"/registry/configmaps/blog/draft", "/registry/configmaps/shop/old"} {
		s.object(key, "v1", "ConfigMap", "", "")
		s.remove(key)
	}
	for i := range 12 {
		s.object(fmt.Sprintf("/registry/secrets/shop/s%02d", i), "v1", "Secret", "", `,"data":{"p":"c2VjcmV0"}`)
	}
	s.object("/registry/namespaces/shop", "v1", "Namespace", terminating, "")
	for i := range 12 {
		s.remove(fmt.Sprintf("/registry/secrets/shop/s%02d", i))
	}
	s.remove("/registry/namespaces/shop")
}

func TestWebOverview(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := startProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--quota-backend-bytes=3221225472")
	server.says(ready)
	following := visit(t, endpoint)
	busyStore(&kubeStore{t: t, Client: connect(t, endpoint)})
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.get("/revision") == "89" })
	const ago = ` +\d+ (s|min) ago`
	check := func(v *visitor) {
		t.Helper()
		v.matches("/changes?deleted", "configmap/draft blog"+ago+"\ndeleted", "namespace/shop"+ago+"\ndeleted", "!secret/", "!unknown")
		v.matches("/", `(?s)Recent deletions.*namespace/shop.*configmap/draft.*Recent changes`)
		v.matches("/changes?deleted&namespace=shop", "secret/s11", "!configmap/draft")
		v.matches("/object?key=/registry/namespaces/shop", `(?s)with this namespace 12.*secret/s00`+ago+`.*secret/s11.*earlier 1.*configmap/old`, "!draft", "!c2VjcmV0")
		v.matches("/changes?namespace=blog", "spec.replicas: 1 → 3\n", "!readyReplicas", "!secret/")
		v.matches("/changes?status", "status.readyReplicas: 55 → 56", "!spec.replicas")
		v.matches("/object?key=/registry/deployments/blog/web", "spec.replicas: 1 → 3", "55 → 56", "!40 → 41", "omitted")
		v.matches("/object?revision=10&against=9&key=/registry/deployments/blog/web", "readyReplicas: 7 +readyReplicas: 8")
		v.matches("/objects?namespace=blog", "Age", "deployment.apps/webblog10d")
	}
	for _, live := range []*visitor{following, visit(t, endpoint)} {
		check(live)
		live.matches("/", "keelson "+regexp.QuoteMeta(version.Version())+", etcd API 3", `quota 3\.0 GiB`, "No backups are scheduled", "!Not live")
	}

	file := filepath.Join(dir, "keelson-0123456789abcdef-89-20260102T030405Z.db")
	prints(t, exitOK, "snapshot save "+file+" --endpoints="+endpoint)
	visit(t, file).matches("/objects", "Not live · Objects", `Not live\. This is a backup taken at 2026-01-02T03:04:05Z`)
	server.signal(syscall.SIGTERM)
	server.ends()
	stopped := visit(t, data)
	check(stopped)
	stopped.matches("/", `Not live\. This is a data directory`, "!Health")
}

func TestWebCollapsesDeletedDefinition(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	following := visit(t, s.endpoint)
	const key = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	definition := func(metadata string) {
		s.object(key, "apiextensions.k8s.io/v1", "CustomResourceDefinition", metadata, "")
	}
	definition("")
	s.deleted("test.io/ships/shop/before", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z",`)
	s.deleted("test.io/ships/shop/during", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":[],`)
	s.remove(key)
	definition("")
	s.deleted("test.io/ships/shop/after", "test.io/v1", "Ship", "", "")
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.get("/revision") == "12" })
	for _, v := range []*visitor{following, visit(t, s.endpoint)} {
		v.matches("/changes?deleted", `(?s)/after.*/ships.test.io.*list its resources.*/before`, "!/during")
		v.matches("/objects?resource=ships.test.io", "/during")
	}
}

func TestWebShowsLastBackup(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	server := startProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+endpoint, "--snapshot-schedule=@every 1s")
	server.says("backup done")
	v := visit(t, endpoint)
	lastBackup := regexp.MustCompile(`Last backup: (\d+ (s|min) ago|now)`)
	testaid.Eventually(t, "Health has the age of the backup", func() bool { return lastBackup.MatchString(v.get("/")) })
}
