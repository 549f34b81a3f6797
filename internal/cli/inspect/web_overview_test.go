package inspect_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/version"
)

// busyStore has an edit and a deletion that are followed by status updates, and by the deletion
// of the namespace shop with its 12 objects.
func busyStore(s *clitest.Store) {
	created := fmt.Sprintf(`"creationTimestamp":%q,`, time.Now().Add(-10*24*time.Hour-time.Hour).UTC().Format(time.RFC3339))
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	deployment := func(replicas, ready int) {
		s.Object("/registry/deployments/blog/web", "apps/v1", "Deployment", created,
			fmt.Sprintf(`,"spec":{"replicas":%d},"status":{"readyReplicas":%d}`, replicas, ready))
	}
	deployment(1, 0)
	deployment(3, 1)
	for ready := range 55 {
		deployment(3, ready+2)
	}
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	for _, key := range []string{"/registry/configmaps/blog/draft", "/registry/configmaps/shop/old"} {
		s.Object(key, "v1", "ConfigMap", "", "")
		s.Remove(key)
	}
	for i := range 12 {
		s.Object(fmt.Sprintf("/registry/secrets/shop/s%02d", i), "v1", "Secret", "", `,"data":{"p":"c2VjcmV0"}`)
	}
	s.Object("/registry/namespaces/shop", "v1", "Namespace", terminating, "")
	for i := range 12 {
		s.Remove(fmt.Sprintf("/registry/secrets/shop/s%02d", i))
	}
	s.Remove("/registry/namespaces/shop")
}

func TestWebOverview(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--quota-backend-bytes=3221225472")
	server.Says(clitest.Ready)
	following := clitest.Visit(t, endpoint)
	busyStore(&clitest.Store{T: t, Client: clitest.Connect(t, endpoint)})
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.Get("/revision") == "89" })
	const ago = ` +\d+ (s|min) ago`
	check := func(v *clitest.Visitor) {
		t.Helper()
		v.Matches("/changes?deleted", "configmap/draft blog"+ago+"\ndeleted", "namespace/shop"+ago+"\ndeleted", "!secret/", "!unknown")
		v.Matches("/", `(?s)Recent deletions.*namespace/shop.*configmap/draft.*Recent changes`)
		v.Matches("/changes?deleted&namespace=shop", "secret/s11", "!configmap/draft")
		v.Matches("/object?key=/registry/namespaces/shop", `(?s)with this namespace 12.*secret/s00`+ago+`.*secret/s11.*earlier 1.*configmap/old`, "!draft", "!c2VjcmV0")
		v.Matches("/changes?namespace=blog", "spec.replicas: 1 → 3\n", "!readyReplicas", "!secret/")
		v.Matches("/changes?status", "status.readyReplicas: 55 → 56", "!spec.replicas")
		v.Matches("/object?key=/registry/deployments/blog/web", "spec.replicas: 1 → 3", "55 → 56", "!40 → 41", "omitted")
		v.Matches("/object?revision=10&against=9&key=/registry/deployments/blog/web", "readyReplicas: 7 +readyReplicas: 8")
		v.Matches("/objects?namespace=blog", "Age", "deployment.apps/webblog10d")
	}
	for _, live := range []*clitest.Visitor{following, clitest.Visit(t, endpoint)} {
		check(live)
		live.Matches("/", "keelson "+regexp.QuoteMeta(version.Version())+", etcd API 3", `quota 3\.0 GiB`, "No backups are scheduled", "!Not live")
	}

	file := filepath.Join(dir, "keelson-0123456789abcdef-89-20260102T030405Z.db")
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+file+" --endpoints="+endpoint)
	clitest.Visit(t, file).Matches("/objects", "Not live · Objects", `Not live\. This is a backup taken at 2026-01-02T03:04:05Z`)
	server.Signal(syscall.SIGTERM)
	server.Ends()
	stopped := clitest.Visit(t, data)
	check(stopped)
	stopped.Matches("/", `Not live\. This is a data directory`, "!Health")
}

func TestWebCollapsesDeletedDefinition(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	following := clitest.Visit(t, s.Endpoint)
	const key = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	definition := func(metadata string) {
		s.Object(key, "apiextensions.k8s.io/v1", "CustomResourceDefinition", metadata, "")
	}
	definition("")
	s.Deleted("test.io/ships/shop/before", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z",`)
	s.Deleted("test.io/ships/shop/during", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":[],`)
	s.Remove(key)
	definition("")
	s.Deleted("test.io/ships/shop/after", "test.io/v1", "Ship", "", "")
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.Get("/revision") == "12" })
	for _, v := range []*clitest.Visitor{following, clitest.Visit(t, s.Endpoint)} {
		v.Matches("/changes?deleted", `(?s)/after.*/ships.test.io.*list its resources.*/before`, "!/during")
		v.Matches("/objects?resource=ships.test.io", "/during")
	}
}

func TestWebShowsLastBackup(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+endpoint, "--snapshot-schedule=@every 1s")
	server.Says("backup done")
	v := clitest.Visit(t, endpoint)
	lastBackup := regexp.MustCompile(`Last backup: (\d+ (s|min) ago|now)`)
	testaid.Eventually(t, "Health has the age of the backup", func() bool { return lastBackup.MatchString(v.Get("/")) })
}
