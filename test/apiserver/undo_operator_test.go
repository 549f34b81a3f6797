package apiserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// startWithDisks returns a cluster in which each claim gets a directory, which Kubernetes erases with the claim.
func startWithDisks(t *testing.T, namespace string) incident {
	i := incident{startCluster(t, harness.Keelson), t, namespace}
	i.startControllers(t, "--enable-hostpath-provisioner")
	i.run(`k create ns $NS; put kubectl '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/host-path,
		metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'`)
	return i
}

// fill waits for the volume of a claim, and returns a new file on it.
func (i incident) fill(namespace, name string) (file string) {
	harness.Eventually(i.t, "the claim "+name+" is bound", func() bool {
		claim, err := i.client.CoreV1().PersistentVolumeClaims(namespace).Get(i.t.Context(), name, metav1.GetOptions{})
		if err == nil && claim.Status.Phase == corev1.ClaimBound {
			file = filepath.Join(i.volumeNamed(claim.Spec.VolumeName).Spec.HostPath.Path, "orders")
		}
		return file != ""
	})
	testaid.Must(i.t, os.MkdirAll(filepath.Dir(file), 0o700))
	testaid.Must(i.t, os.WriteFile(file, []byte("the only copy"), 0o600))
	i.t.Cleanup(func() { _, _ = os.Remove(file), os.Remove(filepath.Dir(file)) }) // they may be erased
	return file
}

func (i incident) volumeNamed(name string) *corev1.PersistentVolume {
	volume, err := i.client.CoreV1().PersistentVolumes().Get(i.t.Context(), name, metav1.GetOptions{})
	testaid.Must(i.t, err)
	return volume
}

// erased waits until Kubernetes has dealt with the volumes of all deleted claims, and returns the files that are gone.
func (i incident) erased(files ...string) []string {
	harness.Eventually(i.t, "the volumes of deleted claims are erased or retained", func() bool {
		volumes, err := i.client.CoreV1().PersistentVolumes().List(i.t.Context(), metav1.ListOptions{})
		return err == nil && !slices.ContainsFunc(volumes.Items, func(v corev1.PersistentVolume) bool {
			ref := v.Spec.ClaimRef
			claim, err := i.client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(i.t.Context(), ref.Name, metav1.GetOptions{})
			inUse := err == nil && claim.UID == ref.UID && claim.DeletionTimestamp == nil
			retained := v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain && v.Status.Phase != corev1.VolumeBound
			return !inUse && !retained
		})
	})
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		_, err := os.Stat(file)
		return err == nil
	})
}

// quartermaster is an operator that keeps a claim for each number that any Depot or its ConfigMap lists. It
// leaves no mark on its claims, names them as it likes, and puts the odd ones into a namespace that nothing mentions.
type quartermaster struct {
	incident
	mu    sync.Mutex
	files map[int]string // on its volumes; guarded by mu
}

func claimOf(disk int) (namespace, name string) {
	return []string{"depot", "annex"}[disk%2], fmt.Sprintf("crate%c", 'a'+disk)
}

// prune deletes the claims that are not listed, and returns the listed ones. It may run in any goroutine.
func (q *quartermaster) prune() (listed []int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, path := range []string{"/apis/depot.test/v1/depots", "/api/v1/namespaces/depot/configmaps"} {
		var list struct {
			Items []struct{ Spec, Data struct{ Disks string } }
		}
		text, err := q.client.CoreV1().RESTClient().Get().AbsPath(path).SetHeader("Accept", "application/json").DoRaw(q.t.Context())
		if err := errors.Join(err, json.Unmarshal(text, &list)); err != nil {
			q.t.Error(err)
		}
		for _, item := range list.Items {
			for _, digit := range item.Spec.Disks + item.Data.Disks {
				listed = append(listed, int(digit-'0'))
			}
		}
	}
	for disk := range q.files {
		if namespace, name := claimOf(disk); !slices.Contains(listed, disk) {
			delete(q.files, disk)
			if err := q.client.CoreV1().PersistentVolumeClaims(namespace).Delete(q.t.Context(), name, metav1.DeleteOptions{}); err != nil {
				q.t.Error(err)
			}
		}
	}
	return listed
}

// reconcile returns a file on each of its volumes.
func (q *quartermaster) reconcile() []string {
	listed := q.prune()
	q.erased()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, disk := range listed {
		namespace, name := claimOf(disk)
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}}
		claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
		claim.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
		_, err := q.client.CoreV1().PersistentVolumeClaims(namespace).Create(q.t.Context(), claim, metav1.CreateOptions{FieldManager: "qm"})
		if !apierrors.IsAlreadyExists(err) {
			testaid.Must(q.t, err)
		}
		q.files[disk] = q.fill(namespace, name)
	}
	return slices.Collect(maps.Values(q.files))
}

func depot(name, disks string) string {
	return fmt.Sprintf(`put kubectl '{apiVersion: depot.test/v1, kind: Depot, metadata: {name: %s}, spec: {disks: "%s"}}'`, name, disks)
}

// TestUndoUnknownOperator: no undo without an override gets a volume erased.
func TestUndoUnknownOperator(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	q := &quartermaster{incident: startWithDisks(t, "depot"), files: make(map[int]string)}
	q.define("Depot", "")
	q.run("k create ns annex; k create cm settings --from-literal=disks=; " + depot("a", ""))
	q.followsAdvice()
	q.survivesRandomUndos()
}

// followsAdvice also shows that this operator does erase volumes.
func (q *quartermaster) followsAdvice() {
	undo := q.undo()
	wantErased := func(want int, play func()) {
		q.t.Helper()
		q.run(depot("a", "01"))
		files := q.reconcile()
		play()
		q.run("is depot/a spec.disks ''")
		q.prune()
		if lost := q.erased(files...); len(lost) != want {
			q.t.Fatalf("%d volumes are erased, want %d", len(lost), want)
		}
	}
	wantErased(0, func() { q.run(undo, "retain    persistentvolume/", "~Next steps") })
	wantErased(2, func() { q.run(undo+" depot/a --include=data", "~retain ") })
	wantErased(1, func() { q.run(regexp.MustCompile(`kubectl patch persistentvolume.*`).FindString(q.run(undo))) })
	wantErased(0, func() { // the user may not retain volumes
		q.run(`k create rolebinding guest --clusterrole=cluster-admin --user=guest
			sed 's/^  user:$/&\n    as: guest/' $KUBECONFIG >~/guest`)
		q.await("k auth can-i update depots --as=guest")
		out := q.run(undo+" depots --kubeconfig=$HOME/guest; is depot/a spec.disks 01", "cannot be retained", "forbidden")
		q.follow(regexp.MustCompile(`kubectl --kubeconfig=\S+`).ReplaceAllString(out, "kubectl"))
	})
	wantErased(0, func() { // a claim is still pending
		q.run("claim qm")
		out := q.run(undo+"; is depot/a spec.disks 01", "no volume to retain yet")
		q.run("volume late")
		q.follow(out)
		q.run("k delete pvc/data pv/$NS-late")
	})
	wantErased(0, func() { // the retention passes its dry run, and then fails
		refusing := q.intercept(func(r *http.Request, send func()) {
			r.URL.Path = strings.Replace(r.URL.Path, "/persistentvolumes/", "/persistentvolumes/no-", 1)
			send()
		})
		q.fails(undo+refusing, "is not retained")
		q.run("is depot/a spec.disks 01; " + undo)
	})
}

func (q *quartermaster) survivesRandomUndos() {
	random := testaid.NewRandom(q.t)
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	eager := q.intercept(func(_ *http.Request, send func()) {
		send()
		q.prune()
	})
	for range 8 {
		var undos []string
		for range 3 {
			undos = append(undos, q.undo())
			name, disks := pick("a", "b"), pick("", "0", "1", "3")+pick("", "1", "2", "5")
			settings := `edit kubectl cm/settings 'data: {disks: "` + pick("", "0", "2", "4") + `"}'`
			change := pick(depot(name, disks), depot(name, disks), settings, "k delete --ignore-not-found depot/"+name)
			q.t.Log(change)
			q.run(change)
			q.reconcile()
		}
		undo := pick(undos...)
		undo = pick(undo, undo+" depots", undo+" depot/a", undo+" --by=kubectl", strings.Replace(undo, "-n $NS", "-A", 1))
		rows := regexp.MustCompile(`(?m)^\d+`).FindAllString(q.run("keelson log depots -n $NS --operations"), -1)
		undo = pick(undo, undo, "keelson undo --yes --operation="+pick(rows[len(rows)-3:]...))
		files := q.reconcile()
		out := q.run(undo + eager + " --partial || [ $? = 1 ]") // it may report a conflict
		q.t.Log(undo, "\n", out)
		if lost := q.erased(files...); len(lost) > 0 {
			q.t.Fatalf("the undo has got %v erased", lost)
		}
		q.reconcile()
		q.run(`k get pv -o name | xargs -r kubectl patch -p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}' --field-manager=janitor`)
	}
}
