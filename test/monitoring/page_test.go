package monitoring

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestMonitoringPage runs the commands of docs/monitoring.md, with the files where the
// package installs them. A Prometheus without other configuration takes prometheus.yaml
// unchanged.
func TestMonitoringPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/monitoring.md")
	page.Leave(t, "TestPrometheus starts one", "Prometheus", "systemctl reload prometheus")
	page.Leave(t, "the tests of internal/cli/root do", "When requests are slow", "keelson top")
	page.Leave(t, "TestStatusPage runs it", "Prometheus", "keelson status")
	for range 2 {
		t.Logf("TestTraces of test/apiserver uses this file:\n%s", page.File(t, "Traces"))
	}
	root, err := harness.Root()
	testaid.Must(t, err)
	m := docspage.NewMachine(t, nil)
	m.Link("promtool", program(t, "promtool"))
	m.Mkdir("/usr/share/doc/keelson", "/etc/prometheus")
	testaid.Must(t, os.Symlink(filepath.Join(root, "packaging", "monitoring"), m.Path("/usr/share/doc/keelson/monitoring")))
	m.Run(page.Take(t, "Prometheus", "cp"))
	testaid.Must(t, os.WriteFile(m.Path("/etc/prometheus/prometheus.yml"), []byte(file(t, "monitoring/prometheus.yaml")), 0o600))
	m.Run(page.Take(t, "Prometheus", "promtool check config"))
}
