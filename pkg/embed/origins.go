package embed

import (
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/net/listen"
)

// wildcard matches every host or origin, as in etcd.
const wildcard = "*"

func (s *settings) resolveOrigins() error {
	s.origins = http.NewCrossOriginProtection()
	s.CORS = slices.DeleteFunc(slices.Clone(s.CORS), func(origin string) bool { return origin == wildcard })
	for _, origin := range s.CORS {
		if err := s.origins.AddTrustedOrigin(origin); err != nil {
			return fmt.Errorf("--cors: %q is not an origin: write scheme and host as browsers do, such as https://ui.example.com", origin)
		}
	}
	return nil
}

// checkHostAndOrigin applies HostWhitelist and CORS before next. If HostWhitelist is set,
// it must list the host of every request without TLS.
func (s *settings) checkHostAndOrigin(next http.Handler) http.Handler {
	isLimited := len(s.HostWhitelist) > 0
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isLimited && listen.TLSState(r.Context()) == nil && !s.isWhitelisted(hostOf(r)) {
			refuseHost(w, r)
			return
		}
		if origin := r.Header.Get("Origin"); slices.Contains(s.CORS, origin) {
			h := w.Header()
			h.Add("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			h.Add("Access-Control-Allow-Origin", origin)
			h.Add("Access-Control-Allow-Headers", "accept, content-type, authorization")
			h.Add("Vary", "Origin")
			if r.Method == http.MethodOptions {
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// refuseForeignPages keeps foreign web pages away from a port without TLS. Such a page either names its own origin, or
// has pointed its own host name at this machine (DNS rebinding).
func (s *settings) refuseForeignPages(next http.Handler) http.Handler {
	own := s.ownNames()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		port, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		if !isTCP || listen.TLSState(r.Context()) != nil || !pageCouldSend(r, port.IP) {
			next.ServeHTTP(w, r)
			return
		}
		write := *r
		write.Method = http.MethodPost // Check lets reads pass
		switch host := hostOf(r); {
		case isPublicName(host) && !slices.Contains(own, host) && !s.isWhitelisted(host):
			refuseHost(w, r)
		case s.origins.Check(&write) != nil:
			http.Error(w, "keelson: this request comes from a web page whose origin is not in --cors", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// pageCouldSend reports whether a request to the address local may be a web page's. Browsers name the origin, except in a read.
// From other machines, scrapers and probes read under any name, so there only a browser's User-Agent tells a page.
func pageCouldSend(r *http.Request, local net.IP) bool {
	if r.Header.Get("Origin") != "" {
		return true
	}
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	return isRead && (local.IsLoopback() || strings.HasPrefix(r.UserAgent(), "Mozilla/"))
}

// isPublicName reports whether a stranger could own host.
func isPublicName(host string) bool {
	return strings.Contains(host, ".") && net.ParseIP(host) == nil && !strings.HasSuffix(host, ".localhost")
}

// ownNames returns the names of this machine and of its advertised URLs, and those that DNS has no say in.
func (s *settings) ownNames() []string {
	names := []string{strings.ToLower(s.Host.OS().Hostname())}
	hosts, _ := fs.ReadFile(s.Host.Files(), "etc/hosts") // some containers have none
	for line := range strings.Lines(strings.ToLower(string(hosts))) {
		entry, _, _ := strings.Cut(line, "#")
		names = append(names, strings.Fields(entry)...)
	}
	advertised, _ := listen.ParseURLs(s.advertise) // resolveURLs has checked them
	for _, u := range advertised {
		names = append(names, strings.ToLower(u.Host()))
	}
	return names
}

func (s *settings) isWhitelisted(host string) bool {
	return slices.ContainsFunc(s.HostWhitelist, func(listed string) bool { return listed == wildcard || strings.EqualFold(listed, host) })
}

func hostOf(r *http.Request) string {
	return strings.ToLower((&url.URL{Host: r.Host}).Hostname())
}

func refuseHost(w http.ResponseWriter, r *http.Request) {
	text := fmt.Sprintf("keelson: the host %q of this request is not in --host-whitelist: add it there, or use https", hostOf(r))
	http.Error(w, text, http.StatusMisdirectedRequest)
}
