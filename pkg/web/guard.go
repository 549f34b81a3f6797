package web

import (
	"crypto/rand"
	"crypto/subtle"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
)

// guard lets in who has the token, once, and then who has the cookie that this has
// given. Pages of others, which a browser may show at the same time, get nothing: they
// cannot read the token, and the cookie does not go with their requests.
type guard struct {
	token  string
	used   atomic.Bool
	cookie string // its value
	host   string // that is good beside localhost and addresses
}

func newGuard(host string) *guard { return &guard{token: rand.Text(), cookie: rand.Text(), host: host} }

// policy lets a page use what comes from here, and no script or style inside it.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Query is that of the address that lets somebody in, once.
func (p *Page) Query() string { return url.Values{"token": {p.guard.token}}.Encode() }

// cookieName has the port, since cookies of one host are for all its ports.
func cookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host)
	return "keelson-" + port
}

func same(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// protect lets requests through to next that may see the store, and others to open,
// which has nothing of it.
func (g *guard) protect(next, open http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch {
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "This page only reads.", http.StatusMethodNotAllowed)
		case !g.knows(r.Host):
			http.Error(w, "The address has another name than this page: use 127.0.0.1 or localhost.", http.StatusMisdirectedRequest)
		case !fromHere(r):
			http.Error(w, "Another page has asked for this.", http.StatusForbidden)
		case r.URL.Path == "/" && r.URL.Query().Has("token"):
			g.enter(w, r)
		case g.has(r):
			next.ServeHTTP(w, r)
		default:
			open.ServeHTTP(w, r)
		}
	})
}

// knows reports whether a request is for this host. A name that somebody else owns may
// lead here; an address cannot be another's.
func (g *guard) knows(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return host == "localhost" || net.ParseIP(host) != nil || host != "" && strings.EqualFold(host, g.host)
}

// fromHere reports whether a person or this page has asked, and not the page of another.
// A link elsewhere may lead here with the token.
func fromHere(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return false
	}
	switch r.Header.Get("Sec-Fetch-Site") {
	case "", "none", "same-origin":
		return true
	}
	return r.URL.Query().Has("token") && r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

func (g *guard) has(r *http.Request) bool {
	cookie, err := r.Cookie(cookieName(r))
	return err == nil && same(cookie.Value, g.cookie)
}

// enter takes the token for a cookie. The browser goes on by itself: a redirection would
// not have the cookie if another page has the link.
func (g *guard) enter(w http.ResponseWriter, r *http.Request) {
	if !g.has(r) {
		if r.Method != http.MethodGet || !same(r.URL.Query().Get("token"), g.token) || !g.used.CompareAndSwap(false, true) {
			http.Error(w, "This address lets somebody in once, and was used. Start keelson web again for another one.", http.StatusForbidden)
			return
		}
		http.SetCookie(w, &http.Cookie{Name: cookieName(r), Value: g.cookie, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write([]byte(`<!doctype html><meta http-equiv="refresh" content="0;url=/"><title>keelson</title><a href="/">Go on</a>`))
}
