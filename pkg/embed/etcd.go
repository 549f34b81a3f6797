package embed

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/listen"
)

// checkEtcdDefaultDir refuses to start empty next to the data of an etcd that was started
// with the same command line.
func (s *settings) checkEtcdDefaultDir() error {
	if s.etcdDefaultDir == "" || s.etcd != "" || s.place.Directory() == "" {
		return nil
	}
	return drivers.CheckBeside(s.place.Directory(), s.etcdDefaultDir)
}

// listenHTTP opens the sockets of ListenClientHTTPURLs, which are neither endpoints nor
// advertised.
func (s *Server) listenHTTP(ctx context.Context) error {
	told := s.endpoints
	err := s.listen(ctx, s.set.http, false)
	s.endpoints = told
	return err
}

// makeCertificate makes the certificate for clients if there is to be one (TLS.Auto).
func (s *Server) makeCertificate() (err error) {
	if s.set.tls.CertFile != "" {
		return nil
	}
	urls := slices.Concat(s.set.client, s.set.metrics, s.set.http)
	for _, text := range s.set.advertise {
		if u, err := listen.ParseURL(text); err == nil {
			urls = append(urls, u)
		}
	}
	s.set.tls.CertFile, s.set.tls.KeyFile, err = listen.SelfSigned(filepath.Join(s.set.DataDir, layout.Certificates, "client"), urls, s.set.SelfSignedCertValidity)
	return durable.Explain(err, s.set.DataDir)
}

// peersUnverified reports whether peers are accepted with any certificate or none, because
// no CA is configured for them.
func (s *settings) peersUnverified() bool {
	return s.Cluster.PeerTLS.TrustedCAFile == "" && s.Cluster.TokenFile == ""
}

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
