package web

import (
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
)

// TestCookiePath: a browser must not offer its cookie to other ports, and curl must get the plain paths.
func TestCookiePath(t *testing.T) {
	for accept, wantShared := range map[string]bool{"text/html,*/*": false, "*/*": true} {
		b := open(t, &store{writes: []Write{write("shop", "web", 2)}}, Options{})
		accepting := func(r *http.Request) { r.Header.Set("Accept", accept) }
		if resp, body := b.get("/objects", accepting); resp.code != http.StatusForbidden || strings.Contains(body, b.page.guard.dir) {
			t.Errorf("%s: before the login: %d, %s", accept, resp.code, body)
		}
		login, body := b.get("/?"+b.page.Query(), accepting)
		b.cookie = login.cookies[0]
		jar, err := cookiejar.New(nil)
		if err != nil {
			t.Fatal(err)
		}
		jar.SetCookies(&url.URL{Scheme: "http", Host: "127.0.0.1:1"}, login.cookies)
		if shared := len(jar.Cookies(&url.URL{Scheme: "http", Host: "127.0.0.1:2", Path: "/objects"})) > 0; shared != wantShared {
			t.Errorf("%s: the cookie has the path %s", accept, b.cookie.Path)
		}
		if resp, _ := b.get(b.cookie.Path+"objects", accepting); resp.code != http.StatusOK || !strings.Contains(body, "url="+b.cookie.Path+`"`) {
			t.Errorf("%s: the login leads to %s, and the objects give %d", accept, body, resp.code)
		}
	}
}
