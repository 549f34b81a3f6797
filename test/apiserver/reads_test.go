package apiserver

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
)

// consistentGets: a get returns the newest write, although a write to another resource
// follows it. Then only a progress notification tells the cache that it is up to date.
func consistentGets(t *testing.T, c *cluster) {
	ns := c.namespace(t, "gets")
	api := c.client.CoreV1().ConfigMaps(ns)
	cm, err := api.Create(t.Context(), configMap("a", ""), metav1.CreateOptions{})
	testaid.Must(t, err)
	for i := range 20 {
		cm.Data["key"] = fmt.Sprint(i)
		_, err := api.Update(t.Context(), cm, metav1.UpdateOptions{})
		testaid.Must(t, err)
		other := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)}}
		_, err = c.client.CoreV1().Secrets(ns).Create(t.Context(), other, metav1.CreateOptions{})
		testaid.Must(t, err)
		cm, err = api.Get(t.Context(), "a", metav1.GetOptions{})
		testaid.Must(t, err)
		if got := cm.Data["key"]; got != fmt.Sprint(i) {
			t.Fatalf("after update %d a get returns %q", i, got)
		}
	}
}

// streamedLists: since 1.37, the lists of the earlier scenarios arrive as RangeStream.
// kube-apiserver would silently use pages if the backend refused it.
func streamedLists(t *testing.T, c *cluster) {
	_, metrics, err := c.backend.Get(t.Context(), "/metrics")
	testaid.Must(t, err)
	streamed := false
	for line := range strings.Lines(metrics) {
		if strings.HasPrefix(line, `grpc_server_handled_total{grpc_code="OK",grpc_method="RangeStream"`) {
			streamed = !strings.HasSuffix(line, " 0\n")
		}
	}
	if want := release(t).Minor() >= 37; streamed != want {
		t.Errorf("the backend has served RangeStream: %v, want %v", streamed, want)
	}
}
