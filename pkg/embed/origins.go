package embed

import (
	"fmt"
	"net"
	"net/http"
	"slices"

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
// it must list the host of every request without TLS. That stops DNS rebinding, where a
// foreign page's host name resolves to this machine.
func (s *settings) checkHostAndOrigin(next http.Handler) http.Handler {
	hosts := s.HostWhitelist
	if len(hosts) == 0 || slices.Contains(hosts, wildcard) {
		hosts = nil
	}
	if hosts == nil && len(s.CORS) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if hosts != nil && listen.TLSState(r.Context()) == nil && !slices.Contains(hosts, host) {
			http.Error(w, fmt.Sprintf("keelson: the host %q of this request is not in --host-whitelist: add it there, or use https", host), http.StatusMisdirectedRequest)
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
