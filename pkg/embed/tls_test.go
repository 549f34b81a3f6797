package embed

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// As a kube-apiserver and an operator with curl use it: mutual TLS for gRPC
// and HTTP on one port, over TCP and a unix socket; and certificates that are
// replaced while the server runs. A unix socket is called like the
// certificate: clients verify it against the file name.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, path("ca.crt"))
	ca.Issue(t, dir, "server")
	s, _ := start(t, Config{
		DataDir:           filepath.Join(dir, "data"),
		ListenClientURLs:  []string{"https://127.0.0.1:0", "unixs://" + path("server")},
		ListenMetricsURLs: []string{"https://127.0.0.1:0"},
		TLS: TLS{
			CertFile: path("server.crt"), KeyFile: path("server.key"),
			TrustedCAFile: path("ca.crt"), ClientCertAuth: true,
		},
	})
	trusted := &tls.Config{
		RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, dir, "apiserver")},
		ServerName: "server", MinVersion: tls.VersionTLS12,
	}
	for _, endpoint := range s.Endpoints() {
		c := etcdtest.Connect(t, clientv3.Config{Endpoints: []string{endpoint}, TLS: trusted.Clone()})
		if _, err := c.Put(testaid.Context(t), "k", endpoint); err != nil {
			t.Fatalf("%s: %v", endpoint, err)
		}
	}
	metrics := s.listeners[2].url.String()
	for _, url := range []string{s.Endpoint() + "/health", metrics + "/metrics"} {
		for _, http2 := range []bool{false, true} {
			transport := &http.Transport{TLSClientConfig: trusted.Clone(), ForceAttemptHTTP2: http2}
			status, proto, err := getTLS(transport, url)
			if err != nil || status != http.StatusOK || (proto == 2) != http2 {
				t.Errorf("%s: status %d over HTTP/%d, %v", url, status, proto, err)
			}
		}
	}

	stranger := trusted.Clone()
	stranger.Certificates = nil
	if _, _, err := getTLS(&http.Transport{TLSClientConfig: stranger}, s.Endpoint()+"/health"); err == nil {
		t.Error("a client without a certificate was let in")
	}
	if _, _, err := getTLS(&http.Transport{}, "http"+s.Endpoint()[len("https"):]+"/health"); err == nil {
		t.Error("a client without TLS was let in")
	}

	other := certtest.New(t)
	other.Write(t, path("ca.crt"))
	other.Issue(t, dir, "server")
	fresh := &tls.Config{
		RootCAs: other.Pool(), Certificates: []tls.Certificate{other.Issue(t, dir, "apiserver")},
		ServerName: "server", MinVersion: tls.VersionTLS12,
	}
	c := etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints(), TLS: fresh})
	if resp, err := c.Get(testaid.Context(t), "k"); err != nil || resp.Count != 1 {
		t.Errorf("after the certificates were replaced: %v, %v", resp, err)
	}
	if _, _, err := getTLS(&http.Transport{TLSClientConfig: trusted.Clone()}, s.Endpoint()+"/health"); err == nil {
		t.Error("the old authority's certificates still work")
	}
}

// TestOneAddressWithAndWithoutTLS: an https and an http URL may have one address.
func TestOneAddressWithAndWithoutTLS(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	ca.Issue(t, dir, "server")
	socket := filepath.Join(dir, "server") // clients verify the certificate against the file name
	cfg := Config{
		DataDir:          filepath.Join(dir, "data"),
		ListenClientURLs: []string{"unix://" + socket, "unixs://" + socket},
		TLS:              TLS{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key")},
	}
	s, _ := start(t, cfg)
	if !slices.Equal(s.Endpoints(), cfg.ListenClientURLs) {
		t.Errorf("endpoints %q", s.Endpoints())
	}
	trusted := &tls.Config{RootCAs: ca.Pool(), ServerName: "server", MinVersion: tls.VersionTLS12}
	for i, endpoint := range s.Endpoints() {
		c := etcdtest.Connect(t, clientv3.Config{Endpoints: []string{endpoint}, TLS: []*tls.Config{nil, trusted}[i]})
		if _, err := c.Put(testaid.Context(t), "k", endpoint); err != nil {
			t.Errorf("%s: %v", endpoint, err)
		}
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	for _, url := range []string{"http://server/health", "https://server/health"} {
		if status, _, err := getTLS(&http.Transport{DialContext: dial, TLSClientConfig: trusted}, url); err != nil || status != http.StatusOK {
			t.Errorf("%s: %d, %v", url, status, err)
		}
	}

	cfg.ListenMetricsURLs, cfg.ListenClientURLs = cfg.ListenClientURLs[1:], cfg.ListenClientURLs[:1]
	if _, err := Start(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "is listed twice") {
		t.Errorf("one address for clients and for metrics: %v", err)
	}
}

func getTLS(transport *http.Transport, url string) (status, proto int, err error) {
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Get(url)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, resp.ProtoMajor, err
}
