package inspect_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// matches checks a page against regular expressions. One after "~" is about the test's own data, and must not match.
// A phrase after "!" must be missing from the page, but present in keelson's templates or source.
func matches(t *testing.T, v *clitest.Visitor, path string, patterns ...string) {
	t.Helper()
	text := v.Get(path)
	for _, pattern := range patterns {
		expr, absent := strings.CutPrefix(pattern, "~")
		ok := regexp.MustCompile(expr).MatchString(text) != absent
		if phrase, wording := strings.CutPrefix(pattern, "!"); wording {
			ok = !strings.Contains(text, phrase) && (inTemplate(t, phrase) || !testaid.Says(t, text, phrase))
		}
		if !ok {
			t.Errorf("%s fails %q:\n%s", path, pattern, text)
		}
	}
}

func inTemplate(t *testing.T, phrase string) bool {
	t.Helper()
	files, err := filepath.Glob(testaid.Path("internal/web/assets/*.html"))
	testaid.Must(t, err)
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		testaid.Must(t, err)
		return strings.Contains(string(text), phrase)
	})
}

// TestWebContainerCommands follows the page's commands for a namespace and a definition.
func TestWebContainerCommands(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ns, app, crd = "/registry/namespaces/shop", "/registry/configmaps/shop/app", "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	s.Object(app, "v1", "ConfigMap", "", "") // 2
	s.Object("/registry/test.io/ships/bank/argo", "test.io/v1", "Ship", "", "")
	s.Object(ns, "v1", "Namespace", "", "") // 4
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"labels":{"a":"b"},`, definition)
	s.Object(ns, "v1", "Namespace", terminating, `,"spec":{"finalizers":["kubernetes"]}`)
	s.Remove(app)
	s.Object(ns, "v1", "Namespace", terminating, "") // 9
	s.Remove(ns)
	s.Object(ns, "v1", "Namespace", "", "")
	page := clitest.Visit(t, s.Endpoint)
	for _, tt := range []struct {
		key               string
		revision, objects int
		ending            string
	}{{ns, 4, 1, "| kubectl replace"}, {crd, 5, 1, "| kubectl replace"}, {ns, 9, 2, "--apply"}, {ns, 10, 1, "--apply"}} {
		text := page.Get(fmt.Sprintf("/object?key=%s&revision=%d", tt.key, tt.revision))
		found := regexp.MustCompile(`keelson (undelete .*) ` + regexp.QuoteMeta(tt.ending)).FindStringSubmatch(text)
		if found == nil {
			t.Fatalf("revision %d has no command with %s:\n%s", tt.revision, tt.ending, text)
		}
		prints(t, clitest.ExitOK, found[1], fmt.Sprint("objects printed: ", tt.objects))
	}
}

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
	matches(t, v, "/object?key="+app, "\n4-7"+between+"\ndeleted", "\n3 2026-01-02 06:00:00 UTC or earlier", "Last known version, as of revision 3", "~(?i)revision 7")
	matches(t, v, "/object?revision=5&key="+namespace, "\n4-5"+between, "with this namespace 1\n+configmap/app"+between, "may have been deleted earlier")
	matches(t, v, "/changes?deleted", "namespace/shop"+between, "~configmap/app")

	s.Object(app, "v1", "ConfigMap", "", `,"data":{"k":"old"}`) // 8
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"k":"new"}`)
	v = clitest.Visit(t, dir, "--from="+s.Endpoint)
	matches(t, v, "/object?key="+app, "!keelson undelete")
	matches(t, v, "/object?revision=8&key="+app, `--revision=8 .*\| kubectl replace`)
}

// TestWebAfterCompaction: the page keeps the changes that it has seen, but offers nothing that is gone.
func TestWebAfterCompaction(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace = "/registry/namespaces/shop"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/blog/kept", "v1", "ConfigMap", "", "")
	s.Remove(namespace)
	v := clitest.Visit(t, s.Endpoint)
	matches(t, v, "/", "deleted · list its contents", "!compacted")
	s.CompactAll()
	testaid.Eventually(t, "the page marks the compacted deletion", func() bool { return strings.Contains(v.Get("/"), "deleted · compacted") })
	matches(t, v, "/", "namespace/shop.*\ncreated · compacted", "configmap/kept.*\ncreated\n", "!list its contents")
	matches(t, v, "/objects?q=shop", "deleted · compacted")
}

func TestWebNamesBackupsLeftOut(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Save(dir, 2, 6)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "cut.db"), []byte("not a backup"), 0o600))
	v := clitest.Visit(t, dir)
	for _, path := range []string{"/", "/object?key=/registry/configmaps/shop/app"} {
		matches(t, v, path, `sources left out: 1, such as \S*/cut\.db; `)
	}
}

func TestWebOffersOnlyWorkingCommands(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app, gone, disk = "/registry/configmaps/shop/app", "/registry/configmaps/shop/gone", "/registry/persistentvolumes/disk"
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	putDeleted(s, "configmaps/shop/gone", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	s.Object(app, "v1", "ConfigMap", "", "")
	s.Object(disk, "v1", "PersistentVolume", "", `,"spec":{}`) // 6
	s.Object(disk, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.Object(disk, "v1", "PersistentVolume", `"labels":{"a":"b"},`, `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	putDeleted(s, "jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.Set("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key1:\x01\x02")
	s.Remove("/registry/secrets/shop/db")
	v := clitest.Visit(t, s.Endpoint)
	for query, offered := range map[string]bool{
		gone: false, disk + "&revision=6": false, "/registry/jobs/shop/pay": false, "/registry/secrets/shop/db": false,
		app + "&revision=2": true, disk + "&revision=7": true,
	} {
		found := regexp.MustCompile(`keelson (undelete .*) (--apply|\| kubectl)`).FindStringSubmatch(v.Get("/object?key=" + query))
		if (found != nil) != offered {
			t.Errorf("%s: the command is %q", query, found)
		} else if offered {
			prints(t, clitest.ExitOK, found[1])
		}
	}
}

func TestWebCommandsForDamagedVersions(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const db, app, again, sealed = "/registry/secrets/shop/db", "/registry/configmaps/shop/app", "/registry/configmaps/shop/again", "/registry/secrets/shop/sealed"
	s.Object(db, "v1", "Secret", "", `,"data":{"a":"not base64!"}`) // 2
	s.Object(db, "v1", "ConfigMap", "", "")
	s.Set(db, `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"other","namespace":"shop"}}`)
	s.Object(db, "v1", "Secret", "", "")
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"older"}`)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"intact"}`) // 7
	s.Object(app, "v1", "ConfigMap", "", `,"data":7`)
	s.Set(app, "damaged")
	s.Remove(app)
	putDeleted(s, "configmaps/shop/again", "v1", "ConfigMap", "", "")
	s.Set(again, "damaged") // the intact version belongs to another object
	s.Remove(again)
	s.Object(sealed, "v1", "Secret", "", "")
	s.Set(sealed, "k8s:enc:aescbc:v1:key1:\x01\x02") // it may be intact, and newer
	s.Remove(sealed)

	v := clitest.Visit(t, s.Endpoint)
	for _, query := range []string{db + "&revision=2", db + "&revision=3", db + "&revision=4", again, sealed} {
		matches(t, v, "/object?key="+query, "!keelson undelete")
	}
	page := v.Get("/object?key=" + app)
	found := regexp.MustCompile(`keelson (undelete .* --revision=7 .*) --apply(?s:.*)The command restores revision 7`).FindStringSubmatch(page)
	if found == nil {
		t.Fatalf("the page does not offer revision 7:\n%s", page)
	}
	prints(t, clitest.ExitOK, found[1], "a: intact")
}

func TestWebCommandForRecreatedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, role = "/registry/namespaces/shop", "/registry/clusterroles/reader"
	s.Object(namespace, "v1", "Namespace", `"uid":"first",`, "")
	s.Object(role, "rbac.authorization.k8s.io/v1", "ClusterRole",
		`"uid":"reader","ownerReferences":[{"apiVersion":"v1","kind":"Namespace","name":"shop","uid":"first"}],`, "")
	s.Remove(namespace) // 4
	s.Remove(role)
	s.Object(namespace, "v1", "Namespace", `"uid":"second",`, "")
	command := func() string {
		page := clitest.Visit(t, s.Endpoint).Get("/object?key=" + namespace + "&revision=4")
		found := regexp.MustCompile(`keelson (undelete .*) --apply`).FindStringSubmatch(page)
		if found == nil {
			t.Fatalf("the page has no command:\n%s", page)
		}
		return found[1]
	}
	prints(t, clitest.ExitOK, command(), "name: reader")
	s.Remove(namespace) // without a revision, undelete would reverse this deletion
	if got := command(); !strings.Contains(got, "--revision=3") {
		t.Errorf("after a second deletion, the command is %s", got)
	}
}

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
	dir := testaid.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--quota-backend-bytes=3221225472")
	server.Says(clitest.Ready)
	following := clitest.Visit(t, endpoint)
	busyStore(&clitest.Store{T: t, Client: clitest.Connect(t, endpoint)})
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.Get("/revision") == "89" })
	const ago = ` +[-\d :]+ \(\d+ (s|min) ago\)`
	check := func(v *clitest.Visitor) {
		t.Helper()
		matches(t, v, "/changes?deleted", "configmap/draft blog"+ago+"\ndeleted", "namespace/shop"+ago+"\ndeleted", "~secret/", "!unknown")
		matches(t, v, "/", `(?s)Operations.*Recent deletions.*namespace/shop.*configmap/draft`)
		matches(t, v, "/changes?deleted&namespace=shop", "secret/s11", "~configmap/draft")
		matches(t, v, "/object?key=/registry/namespaces/shop", `(?s)with this namespace 12.*secret/s00`+ago+`.*secret/s11.*earlier 1.*configmap/old`, "~draft", "~c2VjcmV0")
		matches(t, v, "/changes?namespace=blog", "spec.replicas: 1 → 3\n", "~readyReplicas", "~secret/")
		matches(t, v, "/changes?status", "status.readyReplicas: 55 → 56", "~spec.replicas")
		matches(t, v, "/object?key=/registry/deployments/blog/web", "spec.replicas: 1 → 3", "55 → 56", "~40 → 41", "omitted")
		matches(t, v, "/object?revision=10&against=9&key=/registry/deployments/blog/web", "readyReplicas: 7 +readyReplicas: 8")
		matches(t, v, "/objects?namespace=blog", "Age", "deployment.apps/webblog10d")
	}
	for _, live := range []*clitest.Visitor{following, clitest.Visit(t, endpoint)} {
		check(live)
		matches(t, live, "/", "keelson "+regexp.QuoteMeta(version.Version())+", etcd API 3", `quota 3\.0 GiB`, "no backup is configured", "!Not live")
	}

	file := filepath.Join(dir, "keelson-0123456789abcdef-89-20260102T030405Z.db")
	prints(t, clitest.ExitOK, "snapshot save "+file+" --endpoints="+endpoint)
	matches(t, clitest.Visit(t, file), "/objects", "Not live · Objects", `Not live\. This is a backup taken at 2026-01-02T03:04:05Z`)
	server.Signal(syscall.SIGTERM)
	server.Ends()
	stopped := clitest.Visit(t, data)
	check(stopped)
	matches(t, stopped, "/", `Not live\. This is a data directory`, "!Health")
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
	putDeleted(s, "test.io/ships/shop/before", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z",`)
	putDeleted(s, "test.io/ships/shop/during", "test.io/v1", "Ship", "", "")
	definition(`"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":[],`)
	s.Remove(key)
	definition("")
	putDeleted(s, "test.io/ships/shop/after", "test.io/v1", "Ship", "", "")
	testaid.Eventually(t, "the page has the last deletion", func() bool { return following.Get("/revision") == "12" })
	for _, v := range []*clitest.Visitor{following, clitest.Visit(t, s.Endpoint)} {
		matches(t, v, "/changes?deleted", `(?s)/after.*/ships.test.io.*list its resources.*/before`, "~/during")
		matches(t, v, "/objects?resource=ships.test.io", "/during")
	}
}

func TestWebShowsLastBackup(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+endpoint, "--snapshot-schedule=@every 1s")
	server.Says("backup done")
	v := clitest.Visit(t, endpoint)
	lastBackup := regexp.MustCompile(`Last backup: .*(\d+ (s|min) ago|now)`)
	testaid.Eventually(t, "Health has the age of the backup", func() bool { return lastBackup.MatchString(v.Get("/")) })
}

func TestWeb(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, b, secret = "/registry/configmaps/shop/a", "/registry/configmaps/shop/it's b", "/registry/secrets/shop/s"
	s.Object(a, "v1", "ConfigMap", managed("one", "01"), `,"data":{"k":"old"}`) // 2
	s.Object(a, "v1", "ConfigMap", managed("two", "02"), `,"data":{"k":"new"}`)
	s.Object(b, "v1", "ConfigMap", managed(), `,"data":{"k":"gone"}`) // 4
	s.Remove(b)
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0"}`) // 6
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"b3RoZXI="}`)
	s.Set("/config/app", "plain\x1b[31m") // 8
	undeletes := regexp.MustCompile(`(keelson undelete .*) (--apply|\| kubectl replace -f -)`)
	check := func(v *clitest.Visitor, from string) {
		t.Helper()
		for _, tt := range []struct{ path, want string }{
			{"/", "3 keys"},
			{"/changes", "by two\nk: \"old\" → \"new\""},
			{"/", "configmap/it's b shop time and program unknown\ndeleted"},
			{"/objects?q=cm", "configmap/a"},
			{"/object?key=" + a, "\n  k: new\n"},
			{"/object?key=" + a, "  k: old  k: new\n"},
			{"/changes?since=", "two changed configmap shop/a 2026-01-02 03:04:02 ("},
			{"/object?revision=2&key=" + a, "\n  k: old\n"},
			{"/object?against=2&key=" + a, "  k: old  k: new\n"},
			{"/object?key=" + secret, "\n  p: '***'\n"},
			{"/object?against=6&key=" + secret, "  p: '***'  p: '*** (another value)'\n"},
			{"/object?key=/config/app", `plain\u001b[31m`},
		} {
			text := v.Get(tt.path)
			if !strings.Contains(strings.ReplaceAll(text, "data.", ""), tt.want) || strings.Contains(text, "c2VjcmV0") {
				t.Errorf("%s, %s has no %q:\n%s", from, tt.path, tt.want, text)
			}
		}
		for path, want := range map[string]string{
			"/object?key=" + url.QueryEscape(b): "k: gone", "/object?revision=2&key=" + a: "k: old", "/object?revision=6&key=" + secret: "p: c2VjcmV0",
		} {
			found := undeletes.FindStringSubmatch(v.Get(path))
			if found == nil {
				t.Errorf("%s, %s has no command", from, path)
				continue
			}
			if found[2] == "--apply" { // without an API server, print what it would be sent
				found[1] += " --show-secrets"
			}
			shell := clitest.Command(t.TempDir())
			shell.Path, shell.Args = "/bin/sh", []string{"sh", "-c", `keelson() { "$0" "$@"; }; ` + found[1], os.Args[0]}
			if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v, and no %q:\n%s", found[0], err, want, out)
			}
		}
	}
	live := clitest.Visit(t, s.Endpoint)
	check(live, s.Endpoint)
	if text := live.Get("/object?key=" + a); undeletes.MatchString(text) {
		t.Errorf("what is there needs no undelete:\n%s", text)
	}
	if text := clitest.Visit(t, s.Endpoint, "--show-secrets").Get("/object?key=" + secret); !strings.Contains(text, "p: b3RoZXI=") {
		t.Errorf("--show-secrets shows none:\n%s", text)
	}
	s.Object("/registry/configmaps/shop/later", "v1", "ConfigMap", managed("three", "01"), "")
	for deadline := time.Now().Add(time.Minute); live.Get("/revision") != "9"; {
		if time.Now().After(deadline) {
			t.Fatal("the page does not follow the server")
		}
	}
	if text := live.Get("/changes"); !strings.Contains(text, "configmap/later") {
		t.Errorf("a new object is not among the changes:\n%s", text)
	}
	s.Remove("/registry/configmaps/shop/later")
	s.Stop()
	check(clitest.Visit(t, s.Dir), s.Dir)
}

func TestWebRefuses(t *testing.T) {
	t.Parallel()
	clitest.PrintsLine(t, clitest.ExitUsage, "--listen", "web", "--listen=8379")
	clitest.PrintsLine(t, clitest.ExitFailed, "cannot be reached", "web", "--listen=127.0.0.1:0", "--from=unix:///nowhere", "--dial-timeout=100ms")
}

func TestWebOffersNoChangeOfImmutableFields(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const claim, secret = "/registry/persistentvolumeclaims/shop/c", "/registry/secrets/shop/s"
	for _, volume := range []string{"old", "new", "new"} { // 2 to 4
		s.Object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+volume+`"}`)
	}
	for _, value := range []string{"b2xk", "bmV3", "bmV3"} { // 5 to 7
		s.Object(secret, "v1", "Secret", "", `,"immutable":true,"data":{"p":"`+value+`"}`)
	}
	v := clitest.Visit(t, s.Endpoint)
	for version, want := range map[string]bool{"2&key=" + claim: false, "3&key=" + claim: true, "5&key=" + secret: false, "6&key=" + secret: true} {
		if text := v.Get("/object?revision=" + version); strings.Contains(text, "kubectl replace") != want {
			t.Errorf("revision %s: want a command: %t:\n%s", version, want, text)
		}
	}
}
