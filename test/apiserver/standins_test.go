package apiserver

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

type fields = map[string]any

var (
	gitRepositories = schema.GroupVersionResource{Group: "source.toolkit.fluxcd.io", Version: "v1", Resource: "gitrepositories"}
	helmCharts      = gitRepositories.GroupVersion().WithResource("helmcharts")
)

// reconcile calls fn with each object of a resource, several times a second until the test ends.
// After an error, the next round tries again.
func (i incident) reconcile(resource schema.GroupVersionResource, fn func(context.Context, *unstructured.Unstructured) error) {
	ctx := i.t.Context()
	var running sync.WaitGroup
	i.t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(400 * time.Millisecond); ctx.Err() == nil; <-tick {
			list, err := i.dynamic.Resource(resource).List(ctx, metav1.ListOptions{})
			for n := 0; err == nil && n < len(list.Items); n++ {
				if list.Items[n].GetDeletionTimestamp() == nil {
					_ = fn(ctx, &list.Items[n])
				}
			}
		}
	})
}

func (i incident) setStatus(ctx context.Context, by string, r schema.GroupVersionResource, o *unstructured.Unstructured, to fields) error {
	patch, err := json.Marshal(fields{"status": to})
	if err != nil {
		return err
	}
	options := metav1.PatchOptions{FieldManager: by}
	_, err = i.dynamic.Resource(r).Namespace(o.GetNamespace()).Patch(ctx, o.GetName(), types.MergePatchType, patch, options, "status")
	return err
}

// imitateSources stands in for Flux's source controller. It serves local repositories, and one chart.
func (i incident) imitateSources() {
	var archives sync.Map // by digest
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		archive, _ := archives.Load(strings.TrimPrefix(r.URL.Path, "/"))
		_, _ = w.Write(nested.Get[[]byte](archive)) // the reader checks the digest
	}))
	i.t.Cleanup(server.Close)
	offer := func(ctx context.Context, r schema.GroupVersionResource, o *unstructured.Unstructured, revision string, pack *exec.Cmd) error {
		status := nested.Map(o.Object, "status")
		if nested.String(status, "artifact", "revision") == revision && status["observedGeneration"] == o.GetGeneration() {
			return nil
		}
		archive, err := pack.Output()
		if err != nil {
			return err
		}
		digest, now := fmt.Sprintf("sha256:%x", sha256.Sum256(archive)), time.Now().UTC().Format(time.RFC3339)
		archives.Store(digest, archive)
		artifact := fields{"revision": revision, "digest": digest, "path": digest, "url": server.URL + "/" + digest, "lastUpdateTime": now}
		return i.setStatus(ctx, "source-controller", r, o, fields{
			"observedGeneration": o.GetGeneration(),
			"artifact":           artifact,
			"conditions":         []any{fields{"type": "Ready", "status": "True", "reason": "Succeeded", "lastTransitionTime": now}},
		})
	}
	i.reconcile(gitRepositories, func(ctx context.Context, o *unstructured.Unstructured) error {
		dir := nested.String(o.Object, "spec", "url")
		head, err := os.ReadFile(dir + "/.git/refs/heads/main")
		if err != nil {
			return err
		}
		commit := strings.TrimSpace(string(head))
		return offer(ctx, gitRepositories, o, "main@sha1:"+commit, exec.Command("git", "-C", dir, "archive", "--format=tar.gz", commit))
	})
	i.reconcile(helmCharts, func(ctx context.Context, o *unstructured.Unstructured) error {
		return offer(ctx, helmCharts, o, "1.0.0", exec.Command("tar", "-C", "testdata/undo", "-cz", "database"))
	})
}
