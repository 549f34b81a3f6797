package cmd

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
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

func TestUndeletePointsToReplacedObject(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const app, warning = "/registry/configmaps/shop/app", "configmap/app -n shop was deleted more than once"
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"first"}`)
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"original"}`) // 3
	s.remove(app)
	if _, stderr, code := keelson(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.endpoint); code != exitOK || strings.Contains(stderr, warning) {
		t.Errorf("after one deletion: exit code %d:\n%s", code, stderr)
	}
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"replacement"}`)
	s.remove(app)
	s.undeletes("cm -n shop", "app", exitOK, warning, "--revision=3")
	s.undeletes("cm/app -n shop", "app", exitOK, warning, "--revision=3")
	if out := s.undeletes("cm/app -n shop --revision=3", "app", exitOK); !strings.Contains(out, "a: original") {
		t.Errorf("the advice does not lead to the original:\n%s", out)
	}

	s.put("/other", "") // 7
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"third"}`)
	s.put("/other", "") // 9
	s.remove(app)
	s.object(app, "v1", "ConfigMap", "", "")
	s.remove(app)
	s.undeletes("cm/app -n shop", "app", exitOK, "--revision=3 or --revision=5 or --revision=8 ")
	_, err := s.Compact(t.Context(), 9)
	must(t, err)
	s.undeletes("cm/app -n shop", "app", exitOK, "by name with --revision=9 ")
	prints(t, exitOK, "undelete cm/app -n shop --revision=9 --from="+s.endpoint, "a: third")
}

func TestUndeleteNamesClaimsOfStatefulSet(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const set, claims = "/registry/statefulsets/shop/db", "/registry/persistentvolumeclaims/shop/"
	s.object(set, "apps/v1", "StatefulSet", "", `,"spec":{"volumeClaimTemplates":[{"metadata":{"name":"data"}}]}`)
	for _, name := range []string{"data-db-0", "data-db-1", "data-db-other-0"} {
		s.object(claims+name, "v1", "PersistentVolumeClaim", "", "")
	}
	backup := t.TempDir() + "/b.db"
	mustRun(t, "snapshot", "save", backup, "--endpoints="+s.endpoint)
	prints(t, exitOK, "undelete sts/db -n shop --from="+backup, "same command: pvc/data-db-0 pvc/data-db-1\n")
	s.remove(set)
	s.remove(claims + "data-db-0")
	s.remove(claims + "data-db-other-0")
	s.undeletes("sts/db -n shop", "db", exitOK, "name them in the same command: pvc/data-db-0\n")
	_, stderr, code := keelson(t, nil, "undelete", "sts/db", "pvc/data-db-0", "-n", "shop", "--from="+s.endpoint)
	if code != exitOK || !strings.Contains(stderr, "objects printed: 2") || testaid.Says(t, stderr, "name them in the same command") {
		t.Errorf("with its claim: exit code %d:\n%s", code, stderr)
	}
}

func TestUndeletePointsToIntactVersion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const app = "/registry/configmaps/shop/app"
	s.object(app, "v1", "ConfigMap", "", "") // 2
	s.put(app, "garbage")
	s.remove(app)
	if _, stderr, code := keelson(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.endpoint); code == exitOK || !strings.Contains(stderr, "try an earlier --revision") {
		t.Errorf("exit code %d:\n%s", code, stderr)
	}
	s.undeletes("cm/app -n shop --revision=2", "app", exitOK)
	prints(t, exitOK, "log cm/app -n shop --from="+s.endpoint, "changed; not a Kubernetes object")
}

func TestUndeleteNamesRetainedVolume(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	for name, policy := range map[string]string{"kept": "Retain", "erased": "Delete"} {
		s.deleted("persistentvolumeclaims/shop/"+name, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+name+`"}`)
		s.deleted("persistentvolumes/"+name, "v1", "PersistentVolume", "",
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
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	for _, flags := range []string{"", " --apply --kubeconfig=" + file} {
		if out := prints(t, exitOK, "undelete pvc -n shop --from="+s.endpoint+flags, "name pv/kept in the same command",
			"first undelete the volume; only if the claim has bound another one, then delete", "the claim with --revision="); strings.Contains(out, "pv/erased") {
			t.Errorf("advice to restore a volume without data:\n%s", out)
		}
	}
	// A StatefulSet recreates a deleted claim at once, so the volume must already be waiting for it.
	if out := s.undeletes("pv/kept", "kept", exitOK); !strings.Contains(out, "claimRef:\n    name: kept\n    namespace: shop\n") {
		t.Errorf("the volume alone is not reserved for its claim:\n%s", out)
	}
	if out := s.undeletes("pvc/kept pv/kept -n shop", "kept kept", exitOK); !strings.Contains(out, "volumeName: kept") {
		t.Errorf("the claim does not get its volume:\n%s", out)
	}
	s.undeletes("pv/erased", "erased", exitOK, "its storage may have been deleted")
}

func TestApplyWaitsForTerminatingVolume(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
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
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	prints(t, exitFailed, "undelete pvc/data -n shop --apply --kubeconfig="+file+" --from="+s.endpoint, "the data is retained", "add pv/disk")
}

func TestUndeleteOwnerWithCompactedDependents(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const owner = "/registry/configmaps/shop/owner"
	s.object(owner, "v1", "ConfigMap", "", "")
	s.object(owner, "v1", "ConfigMap", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 3
	_, err := s.Compact(t.Context(), 3)
	must(t, err)
	s.remove(owner)
	s.undeletes("cm/owner -n shop", "owner", exitOK, "may have owned objects that are missing")
}

func TestCheckObjectsWithUnreadableBackup(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	mustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.endpoint)
	prints(t, exitOK, "check --objects --from="+dir, "all is well")
	must(t, os.WriteFile(dir+"/2.db", []byte("cut"), 0o600))
	prints(t, exitUnchecked, "check --objects --from="+dir, "2.db was left out, so its objects were not checked", "see the notes")
}

func TestCheckObjectsWithSeveralSources(t *testing.T) {
	t.Parallel()
	const key, note = "/registry/configmaps/shop/app", "only the newest state was checked"
	s, other, dir := newKubeStore(t), newKubeStore(t), t.TempDir()
	other.object(key, "v1", "ConfigMap", "", `,"data":5`)
	s.object(key, "v1", "ConfigMap", "", `,"data":5`)
	mustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.endpoint)
	s.object(key, "v1", "ConfigMap", "", "")
	mustRun(t, "snapshot", "save", dir+"/2.db", "--endpoints="+s.endpoint)

	prints(t, exitOK, "check --objects --from="+dir, note, "see the notes")
	prints(t, exitUnchecked, "check --objects --from="+dir+"/1.db --from="+dir+"/2.db", note, "see the notes")
	prints(t, exitFailed, "check --objects --from="+dir+"/1.db", key)
	both := " --from=" + s.endpoint + " --from=" + other.endpoint
	prints(t, exitUnchecked, "check --objects"+both, note, "see the notes")
	prints(t, exitFailed, "check --objects --from="+other.endpoint, key)
	prints(t, exitOK, "ls -n shop"+both, other.endpoint+" was left out")
}

func TestMistypedSelectionAndSource(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	prints(t, exitOK, "diff -n typo --from="+s.endpoint, "nothing was compared")
	if out := prints(t, exitOK, "diff -n shop --revision=2 --from="+s.endpoint); out != "" {
		t.Errorf("equal sides:\n%s", out)
	}
	s.object("/registry/configmaps/default/app", "v1", "ConfigMap", managed("one", "01"), "")
	prints(t, exitOK, "diff --revision=3 --from="+s.endpoint, "only the namespace default was compared")
	prints(t, exitOK, "log --since=2200-01-01T00:00:00Z --from="+s.endpoint, "no changes found", "use -n or -A")
	prints(t, exitFailed, "get cm --from=127.0.0.1:1", "begins with http://")
	prints(t, exitUsage, "diff --to=localhost:1 --from="+s.endpoint, "begins with http://")
}

func TestLogDatesTerminatingObject(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2020-01-02T03:04:05Z",`, "")
	s.put("/other", "")
	_, err := s.Compact(t.Context(), 4)
	must(t, err)
	backup := t.TempDir() + "/b.db"
	mustRun(t, "snapshot", "save", backup, "--endpoints="+s.endpoint)
	prints(t, exitOK, "log ns/shop --from="+backup, "2020-01-02T03:04:05Z")
}

// TestStatusOfStartingServer: a server that comes up during the probe is not an older one.
func TestStatusOfStartingServer(t *testing.T) {
	t.Parallel()
	s, socket := newKubeStore(t), shortDir(t)+"/late.sock"
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", socket)
	must(t, err)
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
				if server, err := (&net.Dialer{}).DialContext(t.Context(), "unix", strings.TrimPrefix(s.endpoint, "unix://")); err == nil {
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
	must(t, errors.Join(err, listener.Close()))
	relays.Wait()
	if !r.Node(r.Via).Complete {
		t.Errorf("it counts as an older server: %+v", r.Problems)
	}
}

func TestMisleadingSelections(t *testing.T) {
	t.Parallel()
	s, backup := newKubeStore(t), t.TempDir()+"/1.db"
	from := " --from=" + s.endpoint
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.remove("/registry/configmaps/shop/app")
	mustRun(t, "snapshot", "save", backup, "--endpoints="+s.endpoint)
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
	sides := " -n shop --summary --from=" + backup + " --to=" + s.endpoint
	prints(t, exitFailed, "diff ships"+sides, "created   ship")
	prints(t, exitUsage, "diff boats"+sides, `no resource type "boats"`)
	prints(t, exitUsage, "diff --to-at=noon"+from, `--to-at "noon"`)
	prints(t, exitOK, "undelete cm/app -n other -A"+from, "-n is ignored, since -A is set")
	if out := prints(t, exitOK, "undelete cm/app -A"+from); testaid.Says(t, out, "is ignored") {
		t.Errorf("without -n:\n%s", out)
	}
}
