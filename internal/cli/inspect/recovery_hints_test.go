package inspect_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

func TestUndeletePointsToReplacedObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app, warning = "/registry/configmaps/shop/app", "configmap/app -n shop was deleted more than once"
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"first"}`)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"original"}`) // 3
	s.Remove(app)
	if _, stderr, code := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.Endpoint); code != clitest.ExitOK || strings.Contains(stderr, warning) {
		t.Errorf("after one deletion: exit code %d:\n%s", code, stderr)
	}
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"replacement"}`)
	s.Remove(app)
	s.Undeletes("cm -n shop", "app", clitest.ExitOK, warning, "--revision=3")
	s.Undeletes("cm/app -n shop", "app", clitest.ExitOK, warning, "--revision=3")
	if out := s.Undeletes("cm/app -n shop --revision=3", "app", clitest.ExitOK); !strings.Contains(out, "a: original") {
		t.Errorf("the advice does not lead to the original:\n%s", out)
	}

	s.Set("/other", "") // 7
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"third"}`)
	s.Set("/other", "") // 9
	s.Remove(app)
	s.Object(app, "v1", "ConfigMap", "", "")
	s.Remove(app)
	s.Undeletes("cm/app -n shop", "app", clitest.ExitOK, "--revision=3 or --revision=5 or --revision=8 ")
	_, err := s.Compact(t.Context(), 9)
	testaid.Must(t, err)
	s.Undeletes("cm/app -n shop", "app", clitest.ExitOK, "by name with --revision=9 ")
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=9 --from="+s.Endpoint, "a: third")
}

func TestUndeleteNamesClaimsOfStatefulSet(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const set, claims = "/registry/statefulsets/shop/db", "/registry/persistentvolumeclaims/shop/"
	s.Object(set, "apps/v1", "StatefulSet", "", `,"spec":{"volumeClaimTemplates":[{"metadata":{"name":"data"}}]}`)
	for _, name := range []string{"data-db-0", "data-db-1", "data-db-other-0"} {
		s.Object(claims+name, "v1", "PersistentVolumeClaim", "", "")
	}
	backup := t.TempDir() + "/b.db"
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	clitest.Prints(t, clitest.ExitOK, "undelete sts/db -n shop --from="+backup, "same command: pvc/data-db-0 pvc/data-db-1\n")
	s.Remove(set)
	s.Remove(claims + "data-db-0")
	s.Remove(claims + "data-db-other-0")
	s.Undeletes("sts/db -n shop", "db", clitest.ExitOK, "name them in the same command: pvc/data-db-0\n")
	_, stderr, code := clitest.Run(t, nil, "undelete", "sts/db", "pvc/data-db-0", "-n", "shop", "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.Contains(stderr, "objects printed: 2") || testaid.Says(t, stderr, "name them in the same command") {
		t.Errorf("with its claim: exit code %d:\n%s", code, stderr)
	}
}

func TestUndeletePointsToIntactVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app = "/registry/configmaps/shop/app"
	s.Object(app, "v1", "ConfigMap", "", "") // 2
	s.Set(app, "garbage")
	s.Remove(app)
	if _, stderr, code := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.Endpoint); code == clitest.ExitOK || !strings.Contains(stderr, "try an earlier --revision") {
		t.Errorf("exit code %d:\n%s", code, stderr)
	}
	s.Undeletes("cm/app -n shop --revision=2", "app", clitest.ExitOK)
	clitest.Prints(t, clitest.ExitOK, "log cm/app -n shop --from="+s.Endpoint, "changed; not a Kubernetes object")
}

func TestUndeleteNamesRetainedVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for name, policy := range map[string]string{"kept": "Retain", "erased": "Delete"} {
		s.Deleted("persistentvolumeclaims/shop/"+name, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+name+`"}`)
		s.Deleted("persistentvolumes/"+name, "v1", "PersistentVolume", "",
			`,"spec":{"persistentVolumeReclaimPolicy":"`+policy+`","claimRef":{"namespace":"shop","name":"`+name+`"}}`)
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/persistentvolume") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}]}`)
	}))
	defer api.Close()
	file := t.TempDir() + "/config"
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	for _, flags := range []string{"", " --apply --kubeconfig=" + file} {
		if out := clitest.Prints(t, clitest.ExitOK, "undelete pvc -n shop --from="+s.Endpoint+flags, "name pv/kept in the same command",
			"first undelete the volume; only if the claim has bound another one, then delete", "the claim with --revision="); strings.Contains(out, "pv/erased") {
			t.Errorf("advice to restore a volume without data:\n%s", out)
		}
	}
	// A StatefulSet recreates a deleted claim at once, so the volume must already be waiting for it.
	if out := s.Undeletes("pv/kept", "kept", clitest.ExitOK); !strings.Contains(out, "claimRef:\n    name: kept\n    namespace: shop\n") {
		t.Errorf("the volume alone is not reserved for its claim:\n%s", out)
	}
	if out := s.Undeletes("pvc/kept pv/kept -n shop", "kept kept", clitest.ExitOK); !strings.Contains(out, "volumeName: kept") {
		t.Errorf("the claim does not get its volume:\n%s", out)
	}
	s.Undeletes("pv/erased", "erased", clitest.ExitOK, "its storage may have been deleted")
}

func TestApplyWaitsForTerminatingVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // one answer for discovery and volume
		if strings.Contains(r.URL.Path, "/persistentvolumeclaims") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}],
			"metadata":{"deletionTimestamp":"2026-01-02T03:04:05Z"},
			"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"data"}}}`)
	}))
	defer api.Close()
	file := t.TempDir() + "/config"
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "undelete pvc/data -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "the data is retained", "add pv/disk")
}

func TestUndeleteOwnerWithCompactedDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owner = "/registry/configmaps/shop/owner"
	s.Object(owner, "v1", "ConfigMap", "", "")
	s.Object(owner, "v1", "ConfigMap", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 3
	_, err := s.Compact(t.Context(), 3)
	testaid.Must(t, err)
	s.Remove(owner)
	s.Undeletes("cm/owner -n shop", "owner", clitest.ExitOK, "may have owned objects that are missing")
}

func TestCheckObjectsWithUnreadableBackup(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	clitest.MustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.Endpoint)
	clitest.Prints(t, clitest.ExitOK, "check --objects --from="+dir, "all is well")
	testaid.Must(t, os.WriteFile(dir+"/2.db", []byte("cut"), 0o600))
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+dir, "2.db was left out, so its objects were not checked", "see the notes")
}

func TestCheckObjectsWithSeveralSources(t *testing.T) {
	t.Parallel()
	const key, note = "/registry/configmaps/shop/app", "only the newest state was checked"
	s, other, dir := clitest.NewStore(t), clitest.NewStore(t), t.TempDir()
	other.Object(key, "v1", "ConfigMap", "", `,"data":5`)
	s.Object(key, "v1", "ConfigMap", "", `,"data":5`)
	clitest.MustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.Endpoint)
	s.Object(key, "v1", "ConfigMap", "", "")
	clitest.MustRun(t, "snapshot", "save", dir+"/2.db", "--endpoints="+s.Endpoint)

	clitest.Prints(t, clitest.ExitOK, "check --objects --from="+dir, note, "see the notes")
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+dir+"/1.db --from="+dir+"/2.db", note, "see the notes")
	clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+dir+"/1.db", key)
	both := " --from=" + s.Endpoint + " --from=" + other.Endpoint
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects"+both, note, "see the notes")
	clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+other.Endpoint, key)
	clitest.Prints(t, clitest.ExitOK, "ls -n shop"+both, other.Endpoint+" was left out")
}

func TestMistypedSelectionAndSource(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	clitest.Prints(t, clitest.ExitOK, "diff -n typo --from="+s.Endpoint, "nothing was compared")
	if out := clitest.Prints(t, clitest.ExitOK, "diff -n shop --revision=2 --from="+s.Endpoint); out != "" {
		t.Errorf("equal sides:\n%s", out)
	}
	s.Object("/registry/configmaps/default/app", "v1", "ConfigMap", managed("one", "01"), "")
	clitest.Prints(t, clitest.ExitOK, "diff --revision=3 --from="+s.Endpoint, "only the namespace default was compared")
	clitest.Prints(t, clitest.ExitOK, "log --since=2200-01-01T00:00:00Z --from="+s.Endpoint, "no changes found", "use -n or -A")
	clitest.Prints(t, clitest.ExitFailed, "get cm --from=127.0.0.1:1", "begins with http://")
	clitest.Prints(t, clitest.ExitUsage, "diff --to=localhost:1 --from="+s.Endpoint, "begins with http://")
}

func TestLogDatesTerminatingObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2020-01-02T03:04:05Z",`, "")
	s.Set("/other", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	backup := t.TempDir() + "/b.db"
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	clitest.Prints(t, clitest.ExitOK, "log ns/shop --from="+backup, "2020-01-02T03:04:05Z")
}

// TestStatusOfStartingServer: a server that comes up during the probe is not an older one.
func TestStatusOfStartingServer(t *testing.T) {
	t.Parallel()
	s, socket := clitest.NewStore(t), clitest.ShortDir(t)+"/late.sock"
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", socket)
	testaid.Must(t, err)
	var relays sync.WaitGroup
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	relays.Go(func() {
		for first := true; ; first = false {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			if !first {
				if server, err := (&net.Dialer{}).DialContext(t.Context(), "unix", strings.TrimPrefix(s.Endpoint, "unix://")); err == nil {
					relays.Go(func() { relay(server, client) })
					relays.Go(func() { relay(client, server) })
					continue
				}
			}
			_ = client.Close()
		}
	})
	p := probe.Prober{Config: remote.Config{Endpoints: []string{"unix://" + socket}}, Timeout: 5 * time.Minute}
	r, err := p.Report(t.Context())
	testaid.Must(t, errors.Join(err, listener.Close()))
	relays.Wait()
	if !r.Node(r.Via).Complete {
		t.Errorf("it counts as an older server: %+v", r.Problems)
	}
}

func TestMisleadingSelections(t *testing.T) {
	t.Parallel()
	s, backup := clitest.NewStore(t), t.TempDir()+"/1.db"
	from := " --from=" + s.Endpoint
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/app")
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
	sides := " -n shop --summary --from=" + backup + " --to=" + s.Endpoint
	clitest.Prints(t, clitest.ExitFailed, "diff ships"+sides, "created   ship")
	clitest.Prints(t, clitest.ExitUsage, "diff boats"+sides, `no resource type "boats"`)
	clitest.Prints(t, clitest.ExitUsage, "diff --to-at=noon"+from, `--to-at "noon"`)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n other -A"+from, "-n is ignored, since -A is set")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete cm/app -A"+from); testaid.Says(t, out, "is ignored") {
		t.Errorf("without -n:\n%s", out)
	}
}
