package web

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
)

// guard exchanges a one-time token for a cookie, and then requires the cookie. Other sites in
// the same browser cannot read the token, and their requests lack the cookie.
type guard struct {
	token  string
	used   atomic.Bool
	cookie string // its value
	host   string // accepted besides localhost and IP addresses

	// dir is the secret path of a browser's pages and cookie. Browsers send a cookie to every port
	// of its host, so with a known path, any other server there could get it.
	dir string
}

func newGuard(host string) *guard {
	return &guard{token: rand.Text(), cookie: rand.Text(), host: host, dir: "/" + rand.Text() + "/"}
}

// contentSecurityPolicy allows only resources from this server, and no inline code or style.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Query returns the query string of the one-time login URL.
func (p *Page) Query() string { return url.Values{"token": {p.guard.token}}.Encode() }

// cookieName includes the port, to tell the cookies of several pages apart.
func cookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host)
	return "keelson-" + port
}

func secureEqual(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// protect passes authorized requests to next, and others to open, which must not reveal data.
func (g *guard) protect(next, open http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch {
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "This page only reads.", http.StatusMethodNotAllowed)
		case !g.allowsHost(r.Host):
			http.Error(w, "The address has another name than this page: use 127.0.0.1 or localhost.", http.StatusMisdirectedRequest)
		case !sameOrigin(r):
			http.Error(w, "Another page has asked for this.", http.StatusForbidden)
		case r.URL.Path == "/" && r.URL.Query().Has("token"):
			g.redeemToken(w, r)
		case g.hasCookie(r):
			next.ServeHTTP(w, r)
		default:
			open.ServeHTTP(w, r)
		}
	})
}

// allowsHost checks the Host header against DNS rebinding: an attacker can point a name at
// this server, but not an IP address.
func (g *guard) allowsHost(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return host == "localhost" || net.ParseIP(host) != nil || host != "" && strings.EqualFold(host, g.host)
}

// sameOrigin reports whether the user or this page made the request. Another site may only
// link to the login URL.
func sameOrigin(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return false
	}
	switch r.Header.Get("Sec-Fetch-Site") {
	case "", "none", "same-origin":
		return true
	}
	return r.URL.Query().Has("token") && r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

func (g *guard) hasCookie(r *http.Request) bool {
	cookie, err := r.Cookie(cookieName(r))
	return err == nil && secureEqual(cookie.Value, g.cookie)
}

// isBrowser tells a browser's navigation from a request by a program such as curl.
func isBrowser(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// redeemToken exchanges the token for a cookie. It uses a meta refresh, because an HTTP
// redirect would lack the cookie if the link was on another site.
func (g *guard) redeemToken(w http.ResponseWriter, r *http.Request) {
	dir := "/"
	if !g.hasCookie(r) {
		if r.Method != http.MethodGet || !secureEqual(r.URL.Query().Get("token"), g.token) || !g.used.CompareAndSwap(false, true) {
			refuse(w, r, "This single-use address has already been used. Restart keelson web to get a new one.")
			return
		}
		if isBrowser(r) {
			dir = g.dir
		}
		http.SetCookie(w, &http.Cookie{Name: cookieName(r), Value: g.cookie, Path: dir, HttpOnly: true, SameSite: http.SameSiteStrictMode})
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = fmt.Fprintf(w, `<!doctype html><meta http-equiv="refresh" content="0;url=%s"><title>keelson</title><a href="%[1]s">Continue</a>`, dir)
}

// refuse answers a request without the cookie. A browser may have one for the secret path.
func refuse(w http.ResponseWriter, r *http.Request, message string) {
	if !isBrowser(r) {
		http.Error(w, message, http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(http.StatusForbidden)
	_, _ = fmt.Fprintf(w, `<!doctype html><title>keelson</title><script src="/resume.js"></script><p>%s</p>`, message)
}
