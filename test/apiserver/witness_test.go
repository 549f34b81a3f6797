package apiserver

import (
	"context"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestTwoNodes runs a kube-apiserver on each of two nodes with a witness. Each keeps serving, with
// every object, while the other machine's keelson is dead.
func TestTwoNodes(t *testing.T) {
	tier.Full(t)
	members, share := clustertest.NewMembers(harness.TempDir(t), "a", "b"), harness.TempDir(t)
	nodes := clustertest.Start(harness.NewNodes(t, members, "--datastore", "sqlite", "--witness", share)...)
	planes := []*cluster{startOn(t, nodes[0]), startOn(t, nodes[1])}

	var names []string
	write := func(c *cluster) {
		name := fmt.Sprint("map", len(names))
		names = append(names, name)
		maps := c.client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
		harness.Eventually(t, "kube-apiserver creates "+name+", and lists all of "+fmt.Sprint(names), func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"test": "two"}}}, metav1.CreateOptions{})
			if err != nil && !apierrors.IsAlreadyExists(err) {
				return false
			}
			list, err := maps.List(ctx, metav1.ListOptions{LabelSelector: "test=two"})
			if err == nil && len(list.Items) != len(names) {
				t.Fatalf("kube-apiserver lists %d of the objects %q", len(list.Items), names)
			}
			return err == nil
		})
	}
	for _, lost := range []int{0, 1, 0} { // the survivor leads, so the leader is lost at least twice
		write(planes[lost])
		harness.KillEither(t, share, nodes[lost], nodes[1-lost])
		began := time.Now()
		write(planes[1-lost])
		t.Logf("the other kube-apiserver serves %v after the loss of node %d", time.Since(began).Round(time.Millisecond), lost)
		nodes[lost].Restart()
		write(planes[lost])
	}
}
