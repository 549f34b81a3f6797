package monitoring

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// patience limits how long a busy machine waits.
const patience = time.Minute

// prometheus is a running Prometheus.
type prometheus struct{ address string }

// startPrometheus starts a Prometheus with the files of packaging/monitoring. It scrapes
// these addresses instead of those in the files.
func startPrometheus(t *testing.T, targets []string) prometheus {
	t.Helper()
	const installed = "127.0.0.1:2381"
	config := file(t, "monitoring/prometheus.yaml")
	if !strings.Contains(config, `["`+installed+`"]`) || !strings.Contains(file(t, "keelson.yaml"), "\nlisten-metrics-urls: http://"+installed+"\n") {
		t.Fatalf("the package's keelson has its metrics on another address than %s, or prometheus.yaml looks for them elsewhere", installed)
	}
	config = strings.ReplaceAll(config, installed, strings.Join(targets, `", "`)) + "\nglobal: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 1s}\n"
	dir := harness.TempDir(t)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "prometheus.yaml"), []byte(config), 0o600))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"), []byte(file(t, "monitoring/alerts.yaml")), 0o600))
	p := prometheus{harness.FreeAddress(t)}
	process := harness.StartProcess(t, dir, "prometheus", program(t, "prometheus"), "--config.file="+filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+p.address)
	testaid.Must(t, process.WaitReady(patience, func(ctx context.Context) error { return p.get(ctx, "/api/v1/status/runtimeinfo", new(any)) }))
	return p
}

// get decodes the data in an answer of the API.
func (p prometheus) get(ctx context.Context, path string, data any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address+path, http.NoBody)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	answer := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Error != "" {
		return fmt.Errorf("%s: %s", path, answer.Error)
	}
	return nil
}

// finds waits until a query has a numeric result with these labels. Nothing announces the
// next scrapes, which bring new samples.
func (p prometheus) finds(t *testing.T, what, query string, labels [][]string) {
	t.Helper()
	var result struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any // time, number
		}
	}
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		testaid.Must(t, p.get(t.Context(), "/api/v1/query?query="+url.QueryEscape(query), &result))
		for _, found := range result.Result {
			if found.Value[1] == "NaN" {
				continue
			}
			for _, label := range labels {
				if found.Metric[label[1]] == "" {
					t.Errorf("%s: the result has no label %s: %v", what, label[1], found.Metric)
				}
			}
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("%s: no result: %s", what, query)
			return
		}
	}
}

// rule is an alert as Prometheus has parsed it.
type rule struct {
	Name, Query string
	Annotations map[string]string
}

func (p prometheus) rules(t *testing.T) []rule {
	t.Helper()
	var all struct{ Groups []struct{ Rules []rule } }
	testaid.Must(t, p.get(t.Context(), "/api/v1/rules", &all))
	var rules []rule
	for _, group := range all.Groups {
		rules = append(rules, group.Rules...)
	}
	return rules
}
