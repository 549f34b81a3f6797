package ping

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
)

// TestDelivery calls /secret?id=secret, which redirects to a path of an HTTPS server if the case has one.
func TestDelivery(t *testing.T) {
	const (
		same       = "/secret?id=secret"
		html, text = "text/html; charset=utf-8", "text/plain"
		form       = `<!DOCTYPE html><html><form action="/secret"><input name="user"></form></html>`
	)
	for name, tt := range map[string]struct{ redirect, contentType, body, want string }{
		"Healthchecks":            {"", html, "OK", ""},
		"a check that is created": {"", html, "Created", ""},
		"Uptime Kuma":             {"", "application/json", `{"ok":true}`, ""},
		"no body":                 {"", html, "", ""},
		"a sentence":              {"", text, "Got it, thanks!", ""},
		"other JSON":              {"", "application/json", `{"status":"ok","monitor":"login"}`, ""},
		"a receipt in HTML":       {"", html, "<html><body>Ping received</body></html>", ""},

		"to HTTPS on another host":    {same, text, "", ""},
		"a trailing slash":            {"/secret/?id=secret", text, "", ""},
		"a new prefix":                {"/v2/secret?id=secret&region=eu", text, "", ""},
		"a short link":                {"/ping/1234", html, "OK\n", ""},
		"a short link to Uptime Kuma": {"/api/push/1234", "application/json", `{"ok":true}`, ""},

		"an unknown check":          {"", text, "OK (not found)\n", "does not know"},
		"a rate limit":              {same, text, "OK (rate limited)", "too many"},
		"another refusal":           {"", text, "OK (secret is paused)", "not counted"},
		"a refusal in JSON":         {"", "application/json", `{"ok":false,"msg":"no secret"}`, "not counted"},
		"a login page":              {"/login?next=/secret", html, form, "redirected"},
		"a login page without HTML": {"/login?id=secret", text, "Who are you?", "redirected"},
		"the home page":             {"/", html, "", "redirected"},
		"a lost query":              {"/secret", text, "", "redirected"},
		"a form without a redirect": {"", html, form, "web page"},
		"a form without its type":   {"", text, "\uFEFF\n" + form, "web page"},
		"a form at the same path":   {same, html, form, "web page"},
		"a request to log in":       {"", html, "Please sign in", "web page"},
		"an application":            {"", html, `<div id="app"></div><script src="/app.js"></script>`, "web page"},
		"a long page":               {"", html, "<style>" + strings.Repeat("p {}", 2000) + "</style>" + form, "web page"},
	} {
		t.Run(name, func(t *testing.T) {
			respond := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", tt.contentType)
				_, _ = io.WriteString(w, tt.body)
			})
			target := httptest.NewTLSServer(respond)
			defer target.Close()
			first := http.Handler(respond)
			if tt.redirect != "" {
				first = http.RedirectHandler(target.URL+tt.redirect, http.StatusMovedPermanently)
			}
			service := httptest.NewServer(first)
			defer service.Close()
			p := New(system.Host{}, service.URL+same)
			p.client.Transport = target.Client().Transport
			got := p.call(t.Context())
			if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") || strings.Contains(got, "secret") {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
