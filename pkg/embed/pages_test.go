package embed

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestOnlyTheSocketByDefault(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	s, err := Config{DataDir: dir}.resolve()
	testaid.Must(t, err)
	if all := slices.Concat(s.client, s.http, s.metrics); len(all) != 1 || all[0].String() != "unix://"+dir+"/keelson.sock" {
		t.Errorf("the server listens on %v", all)
	}
}

// TestForeignPages: a port without TLS answers programs under any name, but no foreign web page.
func TestForeignPages(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	testaid.WriteFiles(t, root, map[string]string{"etc/hosts": "127.0.1.1 cp1.example cp1\n#127.0.0.1 news.example\n"})
	s, _ := start(t, Config{
		Internal: Internal{Host: system.Rooted("cp1", root)},

		ListenClientURLs: []string{"http://127.0.0.1:0"}, ListenMetricsURLs: []string{"http://localhost:0"},
		AdvertiseClientURLs: []string{"http://Store.example:2379"},
	})
	client, metrics := s.Endpoint(), s.listeners[1].url.String()
	const read, write = "GET /metrics", "POST /v3/kv/range"
	type headers = map[string]string
	for _, tt := range []struct {
		request string
		headers headers
		want    int
	}{
		{write, headers{"Host": "news.example:2379", "Origin": "http://news.example:2379"}, http.StatusMisdirectedRequest},
		{write, headers{"Origin": "http://news.example"}, http.StatusForbidden},
		{read, headers{"Host": "news.example:2379"}, http.StatusMisdirectedRequest},
		{read, headers{"Origin": "null"}, http.StatusForbidden},
		{read, headers{"Sec-Fetch-Site": "cross-site"}, http.StatusForbidden},

		{write, headers{"Host": "alias.example:2379"}, http.StatusOK}, // a browser would have sent an origin
		{write, headers{"Host": "localhost:2379", "Origin": "http://localhost:2379"}, http.StatusOK},
		{read, nil, http.StatusOK},
		{read, headers{"Host": "[::1]:2379"}, http.StatusOK},
		{read, headers{"Host": "cp1.example:2379"}, http.StatusOK},
		{read, headers{"Host": "keelson:2379"}, http.StatusOK},
		{read, headers{"Host": "store.EXAMPLE:2379"}, http.StatusOK},
		{read, headers{"Sec-Fetch-Site": "none"}, http.StatusOK},
	} {
		method, path, _ := strings.Cut(tt.request, " ")
		ports := []string{client}
		if tt.request == read {
			ports = append(ports, metrics)
		}
		for _, port := range ports {
			if code, _ := ask(t, method, port+path, tt.headers); code != tt.want {
				t.Errorf("%s at %s with %v: %d, want %d", tt.request, port, tt.headers, code, tt.want)
			}
		}
	}

	// On other addresses, scrapers use names that the server does not know.
	for agent, want := range map[string]int{"Prometheus/3.5.0": http.StatusOK, "Mozilla/5.0": http.StatusMisdirectedRequest} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)})
		r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://node.example:2381/metrics", nil), httptest.NewRecorder()
		r.Header.Set("User-Agent", agent)
		s.metrics.Handler.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: %d, want %d", agent, w.Code, want)
		}
	}
}
