package docs

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestTwoNodesPage sets up the page's two machines, with a directory for its bucket, and replaces
// each of them.
func TestTwoNodesPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page, share, addresses := docspage.Open(t, "docs/two-nodes.md"), harness.TempDir(t), docspage.Addresses(t, 2)
	settings, status := page.File(t, "Set up keelson"), page.Take(t, "", "keelson status")
	var machines [2]*docspage.Machine
	var servers [2]*harness.Process
	launch := func(i int) { servers[i] = machines[i].Launch("keelson --config-file=/etc/keelson/keelson.yaml") }
	for i := range machines {
		m := docspage.NewMachine(t, []string{"etcdctl"}, "10.0.0.1", addresses[0], "10.0.0.2", addresses[1], "s3://bucket/site-1", "SHARE")
		machines[i] = m
		m.Mkdir("/etc/keelson", "/var/lib", "/run")
		m.Export("export ETCDCTL_ENDPOINTS=unix:///run/keelson.sock")
		own := strings.Replace(settings, "10.0.0.1", fmt.Sprint("10.0.0.", i+1), 1) +
			fmt.Sprintf("name: node%d\ndata-dir: /var/lib/keelson\nlisten-client-urls: unix:///run/keelson.sock\n", i)
		testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/keelson.yaml"), []byte(strings.Replace(m.Here(own), "SHARE", share, 1)), 0o600))
		if i == 0 {
			m.Run("keelson token > /etc/keelson/token")
		} else {
			link(t, machines[0].Path("/etc/keelson/token"), m.Path("/etc/keelson/token"))
		}
		launch(i)
	}
	says := func(m *docspage.Machine, texts ...string) (out string) {
		t.Helper()
		harness.Eventually(t, fmt.Sprint("the status says ", texts), func() bool {
			out, _ = m.Try(status + " --timeout=20s --endpoints=unix:///run/keelson.sock")
			out = strings.Join(strings.Fields(out), " ")
			return regexp.MustCompile(strings.Join(texts, ".*")).MatchString(out)
		})
		return out
	}
	says(machines[0], "can lose 1 node", share, "No problem found")
	machines[0].Run("etcdctl put key value")
	for i, m := range machines {
		other := machines[1-i]
		harness.Eventually(t, "the other node runs alone", func() bool {
			testaid.Must(t, servers[i].Stop())
			if strings.Contains(says(other, "is running alone.*no failover|ran alone last"), "is running alone") {
				return true
			}
			launch(i) // on a busy machine it had begun to run alone, and could not hand over
			says(m, "can lose 1 node")
			return false
		})
		if i == 1 {
			other.Run("keelson member remove node1 --timeout=3m --endpoints=unix:///run/keelson.sock")
		}
		testaid.Must(t, os.RemoveAll(m.Path("/var/lib/keelson")))
		launch(i)
		says(m, "can lose 1 node", "No problem found")
		if got := m.Run("etcdctl get key --print-value-only"); got != "value\n" {
			t.Errorf("the new node has %q", got)
		}
	}
	metrics := machines[0].Run("curl --silent --unix-socket /run/keelson.sock http://localhost/metrics")
	for _, name := range metric.FindAllString(docspage.Read(t, "docs/two-nodes.md"), -1) {
		if !strings.Contains(metrics, "\n"+name+" ") {
			t.Errorf("there is no metric %s", name)
		}
	}
}
