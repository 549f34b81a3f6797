package inspect_test

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"path"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestThinned: commands say where a full history has thinned out a noisy object, and still restore its namespace.
func TestThinned(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t, "--history-retention=1h", "--history-max-bytes=60000")
	c, from := clitest.Connect(t, w.Endpoint), " -n shop --from="+w.Endpoint
	const namespace, configMaps = "/registry/namespaces/shop", "/registry/configmaps/shop/"
	put := func(key, kind, metadata, data string) {
		testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), key,
			fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{%s"name":%q},"data":{"a":%q}}`, kind, metadata, path.Base(key), data))))
	}
	noise := func() {
		for range 50 {
			data := make([]byte, 1<<10)
			_, _ = rand.Read(data) // never fails
			put(configMaps+"noisy", "ConfigMap", `"namespace":"shop",`, hex.EncodeToString(data))
		}
	}
	put(namespace, "Namespace", "", "")
	put(configMaps+"quiet", "ConfigMap", `"namespace":"shop",`, "precious")
	noise()
	put(namespace, "Namespace", deletionBegun, "")
	noise()
	put(configMaps+"noisy", "ConfigMap", `"namespace":"shop",`, "final")
	deleted, err := c.Delete(t.Context(), "/registry/", clientv3.WithPrefix())
	testaid.Must(t, err)
	testaid.Must(t, clitest.ErrOf(c.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())))

	prints(t, clitest.ExitOK, "log cm/noisy"+from, "5-104", "99 versions thinned out", "deleted")
	prints(t, clitest.ExitFailed, "get cm -o yaml --revision=30"+from, "precious", "configmap/noisy -n shop is left out", "~name: noisy")
	prints(t, clitest.ExitUsage, "diff --summary --revision=30 --to-revision=40"+from, "configmap/noisy -n shop is left out")
	prints(t, clitest.ExitFailed, "undelete cm/noisy --revision=30"+from, "thinned out", "~name: noisy")
	prints(t, clitest.ExitUsage, "undo --revision=30"+from, "configmap/noisy -n shop: its exact state is unknown")
	prints(t, clitest.ExitOK, "undelete cm/noisy"+from, "a: final")
	prints(t, clitest.ExitOK, "undelete ns/shop"+from, "precious", "a: final", "at revision 53 was thinned out")
	prints(t, clitest.ExitOK, "top --writes --from="+w.Endpoint, " 107 ", "~not counted")
}

// TestAgedWeb: a long history is described page by page, from a server and from its directory.
func TestAgedWeb(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	w := clitest.NewServer(t)
	w.Stop(syscall.SIGTERM)
	cfg := embed.DefaultConfig()
	cfg.DataDir, cfg.ListenClientURLs, cfg.HistoryRetention, cfg.Logger = w.Dir+"/data", []string{w.Endpoint}, 30*time.Hour, testaid.NoLog()
	testaid.Must(t, clitest.ErrOf(aged.Generate(t.Context(), cfg, aged.Small)))
	visit := func(from string) {
		v := clitest.Visit(t, from)
		for page, texts := range map[string][]string{
			"/":                          {aged.Deleted, "Operations of the last hour"},
			"/changes":                   {"kubectl-edit", "metadata.labels.version"},
			"/changes?since=12h":         {"kubectl changed", "labels.version", "changes: status", "by people and pipelines"},
			"/changes?since=&by=kubectl": {"kubectl changed", "~kyverno"},
			"/changes?routine":           {"pod/"},
			"/object?key=" + aged.Large:  {"status.summary"},
			"/object?key=/registry/namespaces/" + aged.Deleted: {"app-9", "keelson undelete"},
		} {
			if text := v.Get(page); !testaid.Shows(t, text, texts...) {
				t.Errorf("%s lacks one of %q:\n%.3000s", page, texts, text)
			}
		}
	}
	visit(cfg.DataDir)
	w.Restart(t, "--history-retention=30h") // the open page must not lock the directory
	visit(w.Endpoint)
	checkIncident(t, w.Endpoint)
}
