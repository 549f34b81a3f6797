package ping

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
)

func TestCall(t *testing.T) {
	const kuma = "/api/push/secret?status=up&msg=OK&ping="
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.Referer() != "" {
			t.Errorf("%s with the referrer %q", r.Method, r.Referer())
		}
		bodies := map[string]string{"/secret": "OK", kuma: `{"ok":true}`, "/secret-mistyped": "OK (not found)"}
		redirects := map[string]string{"/secret-moved": "/secret", "/secret-loop": "/secret-loop", "/secret-garbled": "/%secret"}
		switch uri := r.RequestURI; {
		case bodies[uri] != "":
			_, _ = io.WriteString(w, bodies[uri])
		case redirects[uri] != "":
			w.Header().Set("Location", redirects[uri])
			w.WriteHeader(http.StatusFound)
		default:
			http.Error(w, uri, http.StatusNotFound)
		}
	}))
	defer service.Close()
	untrusted := httptest.NewTLSServer(nil)
	defer untrusted.Close()
	for url, want := range map[string]string{
		service.URL + "/secret\r\n":        "",
		service.URL + kuma:                 "",
		service.URL + "/secret-moved":      "",
		service.URL + "/secret-mistyped":   "does not know",
		service.URL + "/secret-paused":     "404",
		service.URL + "/secret-loop":       "302",
		service.URL + "/secret-garbled":    "no valid answer",
		"'" + service.URL + "/secret' # a": "",
		service.URL + "/%secret":           "not a valid",
		"host/secret":                      "not a valid",
		"https:///secret":                  "not a valid",
		untrusted.URL + "/secret":          "certificate",
	} {
		got := New(system.Host{}, url).call(t.Context())
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
}
