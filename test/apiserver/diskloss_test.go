package apiserver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestRestoreIfEmpty: a control plane under load loses its data directory and its newest writes.
// keelson comes back from the continuous backup. kube-apiserver and the controllers are not
// restarted, so they must notice by themselves that their caches have objects that are gone.
func TestRestoreIfEmpty(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backup := harness.TempDir(t)
	c := startOn(t, harness.StartServer(t, harness.Keelson, "--continuous-backup="+backup, "--restore-if-empty"))
	controllers := c.startControllers(t)
	c.deploy(t, "web", 3)

	paced := rest.CopyConfig(c.config)
	paced.QPS, paced.Burst = 50, 1
	client, err := kubernetes.NewForConfig(paced)
	testaid.Must(t, err)
	ns, acked := c.namespace(t, "load"), &acknowledged{versions: map[string]string{}}
	ctx, stopLoad := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stopLoad()
	writer.Go(func() { acked.create(ctx, client.CoreV1().ConfigMaps(ns), 0) })
	progress := func() map[string]string {
		target := acked.count.Load() + 20
		harness.Eventually(t, "objects are created", func() bool { return acked.count.Load() >= target })
		acked.mu.Lock()
		defer acked.mu.Unlock()
		return maps.Clone(acked.versions)
	}
	shipped := progress()
	harness.Eventually(t, "the objects are in the backup", func() bool {
		return c.backupMetric(t, "restorable") == 1 && c.backupMetric(t, "revision") >= newestVersion(t, shipped)
	})
	uploaded := logObjects(t, backup)

	// Later uploads are removed, as if the storage had been unreachable before the disk died.
	c.deploy(t, "web", 5)
	c.deploy(t, "lost", 1)
	c.backend.Kill()
	for _, file := range logObjects(t, backup) {
		if len(uploaded) == 0 || file > slices.Max(uploaded) {
			testaid.Must(t, os.Remove(file))
		}
	}
	testaid.Must(t, os.RemoveAll(filepath.Join(c.backend.Dir, "data")))
	c.backend.Restart()

	c.awaitPods(t, "web", 3)
	c.awaitPods(t, "lost", 0)
	harness.Eventually(t, "the watch cache has dropped the lost deployment", func() bool {
		cached, err := c.client.AppsV1().Deployments("default").List(t.Context(), metav1.ListOptions{ResourceVersion: "0"})
		return err == nil && len(cached.Items) == 1 && *cached.Items[0].Spec.Replicas == 3
	})
	if newest := newestVersion(t, progress()); newest < 1e9 {
		t.Errorf("the resource version is %d after the restore, so it may have been used before", newest)
	}
	for name, version := range shipped {
		if cm, err := c.client.CoreV1().ConfigMaps(ns).Get(t.Context(), name, metav1.GetOptions{}); err != nil || cm.ResourceVersion != version {
			t.Fatalf("%s was shipped at %s, and is restored as %v: %v", name, version, cm, err)
		}
	}

	c.deploy(t, "web", 4)
	// The garbage collector misses a deletion if the name is reused before it has listed again.
	harness.Eventually(t, "the controllers have listed again", func() bool {
		web, err := c.client.AppsV1().Deployments("default").Get(t.Context(), "web", metav1.GetOptions{})
		return err == nil && web.Status.ObservedGeneration == web.Generation && web.Status.Replicas == 4
	})
	c.deploy(t, "lost", 2)
	c.kubectl(t, "", "delete", "deployment", "web", "--wait=false")
	c.awaitPods(t, "web", 0)
	harness.Eventually(t, "the new timeline can be restored", func() bool {
		return c.backupMetric(t, "timeline") == 2 && c.backupMetric(t, "restorable") == 1
	})
	stopLoad()
	testaid.Must(t, controllers.Stop())
	testaid.Must(t, c.api.Stop())
	testaid.Must(t, c.backend.Stop())
}

// TestRollback gives a running kube-apiserver an older copy of its data. Only a snapshot shows that.
func TestRollback(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	snapshots := harness.TempDir(t)
	c := startOn(t, harness.StartServer(t, harness.Keelson, "--snapshot-dir="+snapshots, "--snapshot-schedule=@every 1s"))
	data := filepath.Join(c.backend.Dir, "data")
	c.backend.Kill()
	testaid.Must(t, exec.Command("cp", "-a", data, data+".old").Run())
	c.backend.Restart()
	c.kubectl(t, "", "create", "configmap", "lost")
	harness.Eventually(t, "a snapshot has the ConfigMap", func() bool {
		return exec.Command("grep", "-rq", "--include=keelson-*.db", "configmaps/default/lost", snapshots).Run() == nil
	})
	c.backend.Kill()
	testaid.Must(t, errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)))
	c.backend.Restart()
	c.kubectl(t, "", "create", "configmap", "new")
	harness.Eventually(t, "the watch cache has only the new ConfigMap", func() bool {
		cached, err := c.client.CoreV1().ConfigMaps("default").List(t.Context(), metav1.ListOptions{ResourceVersion: "0"})
		return err == nil && len(cached.Items) == 1 && cached.Items[0].Name == "new"
	})
	_, metrics, err := c.backend.Get(t.Context(), "/metrics")
	if !strings.Contains(metrics, "keelson_restore_unacknowledged 1") {
		t.Errorf("no metric reports the rollback: %v", err)
	}
}

// deploy creates or scales a Deployment, and waits for its pods. A controller that still caches a lost
// ReplicaSet makes a second one, and without a kubelet a rolling update to it would never finish.
func (c *cluster) deploy(t *testing.T, name string, replicas int) {
	t.Helper()
	manifest := fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":%q},"spec":{"replicas":%d,"strategy":{"type":"Recreate"},
		"selector":{"matchLabels":{"app":%[1]q}},
		"template":{"metadata":{"labels":{"app":%[1]q}},"spec":{"containers":[{"name":"app","image":"app"}]}}}}`, name, replicas)
	harness.Eventually(t, name+" is applied", func() bool {
		_, err := c.client.AppsV1().Deployments("default").Patch(t.Context(), name, "application/apply-patch+yaml", []byte(manifest),
			metav1.PatchOptions{FieldManager: "test"})
		return err == nil
	})
	c.awaitPods(t, name, replicas)
}

func (c *cluster) awaitPods(t *testing.T, app string, n int) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s has %d pods", app, n), func() bool {
		pods, err := c.client.CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{LabelSelector: "app=" + app})
		return err == nil && len(pods.Items) == n
	})
}

// backupMetric returns a metric of the continuous backup, or -1 if the server does not report it.
func (c *cluster) backupMetric(t *testing.T, name string) int64 {
	t.Helper()
	_, metrics, err := c.backend.Get(t.Context(), "/metrics")
	testaid.Must(t, err)
	for line := range strings.Lines(metrics) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), "keelson_continuous_backup_"+name+" "); ok {
			value, err := strconv.ParseFloat(text, 64)
			testaid.Must(t, err)
			return int64(value)
		}
	}
	return -1
}

// logObjects returns the pieces of the log in a backup. Their names sort by position.
func logObjects(t *testing.T, backup string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(backup, "t*-log-*"))
	testaid.Must(t, err)
	return files
}

func newestVersion(t *testing.T, versions map[string]string) (newest int64) {
	t.Helper()
	for _, text := range versions {
		version, err := strconv.ParseInt(text, 10, 64)
		testaid.Must(t, err)
		newest = max(newest, version)
	}
	return newest
}
