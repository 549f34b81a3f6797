package monitoring

import (
	"context"
	"io"
	"net"
	"net/http"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestMetricsOfEtcd: keelson has every metric of a real etcd, except those that
// docs/monitoring.md lists.
func TestMetricsOfEtcd(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	_, page, ok := strings.Cut(docspage.Read(t, "docs/monitoring.md"), "\n| metrics of etcd that are missing | |\n|---|---|\n")
	if !ok {
		t.Fatal("docs/monitoring.md has no table of missing metrics")
	}
	table, _, _ := strings.Cut(page, "\n\n")
	patterns := make(map[string]bool) // whether the row says that nodes have them
	for row := range strings.Lines(table) {
		names, why, _ := strings.Cut(strings.TrimPrefix(row, "|"), "|")
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(names, -1) {
			patterns[name[1]] = strings.Contains(why, "only nodes of a cluster have them")
		}
	}
	dir := harness.TempDir(t)
	etcd := names(t, harness.StartServer(t, harness.Etcd))
	for what, server := range map[string]*harness.Server{
		"alone": harness.StartProgram(t, harness.Keelson, harness.KeelsonBinary(t)),
		"node": harness.StartProgram(t, harness.Keelson, harness.KeelsonBinary(t), "--name=a",
			"--listen-peer-urls=unix://"+dir+"/p", "--initial-advertise-peer-urls=unix://"+dir+"/p", "--initial-cluster=a=unix://"+dir+"/p"),
	} {
		has, used := names(t, server), make(map[string]bool)
		for name := range etcd {
			missing := false
			for pattern, ofNodes := range patterns {
				if match, err := path.Match(pattern, name); err != nil || match && (!ofNodes || what != "node") {
					testaid.Must(t, err)
					missing, used[pattern] = true, true
				}
			}
			if has[name] == missing {
				t.Errorf("%s: has %s: %v, and the page says that it is missing: %v", what, name, has[name], missing)
			}
		}
		for pattern, ofNodes := range patterns {
			if !used[pattern] && (!ofNodes || what != "node") {
				t.Errorf("%s: etcd has no metric %s", what, pattern)
			}
		}
	}
}

// names returns the names of a server's metrics.
func names(t *testing.T, s *harness.Server) map[string]bool {
	t.Helper()
	_, err := connect(t, s, "").Put(t.Context(), "key", "value") // some metrics appear with the first request
	testaid.Must(t, err)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", s.Socket)
	}}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://server/metrics", http.NoBody)
	testaid.Must(t, err)
	resp, err := client.Do(req)
	testaid.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testaid.Must(t, err)
	all := make(map[string]bool)
	for _, match := range regexp.MustCompile(`(?m)^# TYPE (etcd_\S+)`).FindAllStringSubmatch(string(body), -1) {
		all[match[1]] = true
	}
	return all
}
