// Package monitoring tests packaging/monitoring: a real Prometheus uses its files and
// scrapes keelsons under load. Each query of the dashboard and of the alerts must have a
// result.
package monitoring

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// program returns the path of prometheus or promtool.
func program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("%s is missing: install Debian's package prometheus", name)
	}
	return path
}

// file reads a file of packaging.
func file(t testing.TB, name string) string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	text, err := os.ReadFile(filepath.Join(root, "packaging", name))
	testaid.Must(t, err)
	return string(text)
}

// TestAlerts: each alert fires when it should, says what to do, and has a test.
func TestAlerts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if out, err := exec.Command(program(t, "promtool"), "test", "rules", "alerts.yaml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
	tests, err := os.ReadFile("alerts.yaml")
	testaid.Must(t, err)
	rules := strings.Split(file(t, "monitoring/alerts.yaml"), "- alert: ")[1:]
	for _, rule := range rules {
		name, _, _ := strings.Cut(rule, "\n")
		if !strings.Contains(string(tests), `alertname="`+name+`"`) {
			t.Errorf("no test has %s", name)
		}
		if !strings.Contains(rule, "\n          runbook: ") {
			t.Errorf("%s has no runbook", name)
		}
	}
	if len(rules) < 10 {
		t.Errorf("only %d alerts were found", len(rules))
	}
}

// inLegend matches a label that a panel shows, inText one that an alert shows.
var (
	inLegend = regexp.MustCompile(`{{(\w+)}}`)
	inText   = regexp.MustCompile(`\$labels\.(\w+)`)
)

// threshold matches the end of an alert's expression. Without it, the expression also has
// a result when all is well.
var threshold = regexp.MustCompile(` (==|>|<) [0-9.* ]+$`)

// ofEtcd lists the metrics that the dashboard and the alerts in etcd's repository use.
const ofEtcd = `up etcd_server_has_leader etcd_server_leader_changes_seen_total etcd_server_proposals_failed_total
etcd_server_quota_backend_bytes etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_backend_commit_duration_seconds_bucket
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
etcd_network_peer_received_bytes_total etcd_network_peer_sent_bytes_total etcd_network_peer_sent_failures_total
etcd_network_peer_round_trip_time_seconds_bucket grpc_server_started_total grpc_server_handled_total
grpc_server_handling_seconds_bucket process_resident_memory_bytes`

// TestPrometheus: Prometheus has results for the queries of the dashboard and of the
// alerts.
func TestPrometheus(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	program(t, "prometheus")
	p := startPrometheus(t, startServers(t))

	t.Run("dashboard", func(t *testing.T) {
		var dashboard struct {
			Panels []struct {
				Title   string
				Targets []struct{ Expr, LegendFormat string }
			}
		}
		testaid.Must(t, json.Unmarshal([]byte(file(t, "monitoring/dashboard.json")), &dashboard))
		// Grafana replaces these variables.
		variables := strings.NewReplacer("$__rate_interval", "1m", "$job", "keelson-etcd", "$cluster", "main")
		queries := 0
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				p.finds(t, panel.Title, variables.Replace(target.Expr), inLegend.FindAllStringSubmatch(target.LegendFormat, -1))
				queries++
			}
		}
		if queries < 20 {
			t.Errorf("only %d queries were found", queries)
		}
	})
	t.Run("alerts", func(t *testing.T) {
		rules := p.rules(t)
		for _, rule := range rules {
			always := threshold.ReplaceAllString(rule.Query, "")
			if always == rule.Query {
				t.Errorf("%s has no threshold at its end: %s", rule.Name, rule.Query)
			}
			var labels [][]string
			for _, text := range rule.Annotations {
				labels = append(labels, inText.FindAllStringSubmatch(text, -1)...)
			}
			p.finds(t, rule.Name, always, labels)
		}
		if len(rules) < 10 {
			t.Errorf("only %d alerts were found", len(rules))
		}
	})
	t.Run("reference", p.checkReference)
	t.Run("etcd's own", func(t *testing.T) {
		for _, name := range strings.Fields(ofEtcd) {
			p.finds(t, name, name+`{job=~".*etcd.*", cluster="main"}`, nil)
		}
	})
}
