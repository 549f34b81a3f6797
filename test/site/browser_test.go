package site

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/html"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// browse returns a page as it is after its scripts have run in Chromium.
func browse(t *testing.T, url string) *html.Node {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	args := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--user-data-dir=" + t.TempDir(), "--dump-dom",
		"--virtual-time-budget=60000", // this time passes only while the page is idle
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	out, err := exec.CommandContext(ctx, "chromium", append(args, url)...).Output()
	testaid.Must(t, err)
	document, err := html.Parse(strings.NewReader(string(out)))
	testaid.Must(t, err)
	return document
}

// TestInBrowser: the search and the diagrams work under a path prefix, and only pages with a diagram load Mermaid.
func TestInBrowser(t *testing.T) {
	tier.Scheduled(t, "browser")
	files := http.StripPrefix("/prefix/", http.FileServer(http.Dir(manualSite(t))))
	var mermaidLoaded atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "mermaid") {
			mermaidLoaded.Store(true)
		}
		files.ServeHTTP(w, r)
	}))
	defer server.Close()

	found := false
	for _, link := range elements(browse(t, server.URL+"/prefix/start/edge.html?search=undelete"), "a") {
		found = found || strings.HasPrefix(attribute(link, "href"), "../undelete.html?highlight=")
	}
	if !found {
		t.Error("a search for undelete does not find its page")
	}
	if mermaidLoaded.Load() {
		t.Error("a page without a diagram loads Mermaid")
	}

	total := 0
	for page, source := range pages(t) {
		want := strings.Count(source, "```mermaid\n")
		if want == 0 {
			continue
		}
		drawn := 0
		for _, svg := range elements(browse(t, server.URL+"/prefix/"+page), "svg") {
			if attribute(svg.Parent, "class") == "diagram" {
				drawn++
			}
		}
		if drawn != want {
			t.Errorf("%s shows %d of %d diagrams", page, drawn, want)
		}
		total += want
	}
	if total == 0 {
		t.Error("no page has a diagram")
	}
}
