package apiserver

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestSmallMachine runs a cluster of 100 nodes and 3,000 pods on a backend that may use
// 128 MiB. The nodes renew their leases, and report their status and that of their pods.
// Then the apiserver lists everything at once, after its own restart and after the
// backend's. By default each node reports once. With KEELSON_SMALL_TIME=5m they report
// for this long, at their normal pace.
func TestSmallMachine(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backend := harness.Backends(t)[0]
	c := startOn(t, harness.StartWithin(t, backend, 128), "--disable-admission-plugins=ServiceAccount", "--etcd-compaction-interval=1m")
	var last time.Time
	if env := os.Getenv("KEELSON_SMALL_TIME"); env != "" {
		d, err := time.ParseDuration(env)
		testaid.Must(t, err)
		last = time.Now().Add(d)
	}
	ns := c.namespace(t, "kube-node-lease-test")
	const nodes = 100
	errs := make(chan error, nodes)
	for i := range nodes {
		work := func() error {
			n := &smallNode{cluster: c, ns: ns, name: fmt.Sprintf("node-%03d", i)}
			if err := n.join(); err != nil {
				return fmt.Errorf("%s joins: %w", n.name, err)
			}
			for round := 0; round == 0 || time.Now().Before(last); round++ {
				if err := n.report(round); err != nil {
					return fmt.Errorf("%s reports: %w", n.name, err)
				}
				if !last.IsZero() {
					time.Sleep(10 * time.Second) // the pace of a kubelet
				}
			}
			return nil
		}
		go func() { errs <- work() }()
	}
	for range nodes {
		testaid.Must(t, <-errs)
	}
	everything := func(when string) {
		t.Helper()
		pods, err := c.client.CoreV1().Pods(ns).List(t.Context(), metav1.ListOptions{})
		testaid.Must(t, err)
		if len(pods.Items) != 3000 {
			t.Errorf("%s there are %d pods", when, len(pods.Items))
		}
		select {
		case <-c.backend.Done():
			t.Fatalf("%s the backend has ended:\n%s", when, c.backend.LogTail(20))
		default:
		}
		t.Logf("%s: %s", when, memoryOf(t, c.backend.PID()))
	}
	everything("with all nodes")
	c.api.Kill()
	c.startAPI()
	everything("after a restart of the apiserver")
	c.backend.Restart()
	harness.Eventually(t, "the apiserver is ready", func() bool {
		_, err := c.client.RESTClient().Get().AbsPath("/readyz").DoRaw(t.Context())
		return err == nil
	})
	everything("after a restart of the backend")
}

// memoryOf returns the present and the highest memory use of a process.
func memoryOf(t *testing.T, pid int) string {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	testaid.Must(t, err)
	var fields []string
	for line := range strings.Lines(string(status)) {
		if strings.HasPrefix(line, "VmHWM") || strings.HasPrefix(line, "VmRSS") {
			fields = append(fields, strings.Join(strings.Fields(line), " "))
		}
	}
	return strings.Join(fields, ", ")
}

// smallNode writes the same objects as a kubelet.
type smallNode struct {
	*cluster
	ns, name string

	node  *corev1.Node
	lease *coordinationv1.Lease
	pods  []*corev1.Pod
}

func (n *smallNode) join() (err error) {
	ctx := n.t.Context()
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: n.name}}
	for i := range 50 { // a kubelet lists its images
		image := corev1.ContainerImage{Names: []string{fmt.Sprintf("registry.example/team/image-%d@sha256:%064d", i, i)}, SizeBytes: 1 << 20}
		node.Status.Images = append(node.Status.Images, image)
	}
	if n.node, err = n.client.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{}); err != nil {
		return err
	}
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: n.name}}
	if n.lease, err = n.client.CoordinationV1().Leases(n.ns).Create(ctx, lease, metav1.CreateOptions{}); err != nil {
		return err
	}
	for i := range 30 {
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{
				Name: fmt.Sprintf("%s-pod-%02d", n.name, i), Annotations: map[string]string{"note": strings.Repeat("x", 1500)},
			},
			Spec: corev1.PodSpec{NodeName: n.name, Containers: []corev1.Container{{
				Name: "main", Image: "registry.example/team/image-1",
				Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m")}},
			}}},
		}
		created, err := n.client.CoreV1().Pods(n.ns).Create(ctx, pod, metav1.CreateOptions{})
		if err != nil {
			return err
		}
		n.pods = append(n.pods, created)
	}
	return nil
}

// report renews the lease, and reports the status of a pod and, now and then, that of the
// node.
func (n *smallNode) report(round int) (err error) {
	ctx := n.t.Context()
	now := metav1.NowMicro()
	n.lease.Spec.RenewTime = &now
	if n.lease, err = n.client.CoordinationV1().Leases(n.ns).Update(ctx, n.lease, metav1.UpdateOptions{}); err != nil {
		return err
	}
	at := round % len(n.pods)
	n.pods[at].Status.Message = fmt.Sprint("round ", round)
	if n.pods[at], err = n.client.CoreV1().Pods(n.ns).UpdateStatus(ctx, n.pods[at], metav1.UpdateOptions{}); err != nil {
		return err
	}
	if round%6 == 0 {
		n.node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Message: fmt.Sprint("round ", round)}}
		n.node, err = n.client.CoreV1().Nodes().UpdateStatus(ctx, n.node, metav1.UpdateOptions{})
	}
	return err
}
