package embed

import (
	"crypto/tls"
	"errors"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// TestAutoTLS: the server makes its certificate, and so do nodes, who take each other for
// nodes without a common CA.
func TestAutoTLS(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	var nodes []clusterNode
	for i := 1; i <= 2; i++ {
		cfg := Fixture.Config(dir, i, 1, 2)
		cfg.ListenClientURLs, cfg.TLS.Auto = []string{"https://127.0.0.1:0"}, true
		cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
		cfg.Cluster.PeerTLS.Auto = true
		s, _ := start(t, cfg)
		trusting, err := listen.ClientConfig(listen.TLSFiles{TrustedCAFile: filepath.Join(cfg.DataDir, "fixtures", "client", "cert.pem")})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, clusterNode{s, etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints(), TLS: trusting, DialTimeout: time.Minute})})
	}
	leader, follower := leaderAmong(t, nodes)
	if _, err := follower.client.Put(testaid.Context(t), "k", "v"); err != nil {
		t.Errorf("Put: %v", err)
	}
	if got, err := leader.client.Get(testaid.Context(t), "k"); err != nil || len(got.Kvs) != 1 {
		t.Errorf("Get: %v, %v", got, err)
	}
}

// TestPeersWithoutCA: as in etcd, nodes may have TLS and no CA that says who they are. What
// would have to ask for their certificates is refused then.
func TestPeersWithoutCA(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	certtest.New(t).Issue(t, dir, "localhost")
	cfg := Fixture.Config(dir, 1, 1)
	cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
	cfg.Cluster.PeerTLS = TLS{CertFile: filepath.Join(dir, "localhost.crt"), KeyFile: filepath.Join(dir, "localhost.key")}
	n := startNode(t, cfg)
	if _, err := n.client.Put(testaid.Context(t), "k", "v"); err != nil {
		t.Errorf("Put: %v", err)
	}
	if !n.set.peersUnverified() {
		t.Error("the log does not say that everybody who reaches the peer URL is a node")
	}
	cfg.DataDir = filepath.Join(dir, "other")
	cfg.Cluster.PeerTLS.AllowedHostnames = []string{"localhost"}
	if err := cfg.Validate(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "need --peer-trusted-ca-file") {
		t.Errorf("with names that nodes must have: %v", err)
	}
}

// TestCipherSuites: what installers write is understood, and what can be broken is not
// offered.
func TestCipherSuites(t *testing.T) {
	t.Parallel()
	const good, old, weak = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_RSA_WITH_AES_128_CBC_SHA"
	s, err := Config{TLS: TLS{CipherSuites: []string{good, weak, old}}}.resolve()
	if err != nil {
		t.Fatal(err)
	}
	want := []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256}
	if !slices.Equal(s.tls.CipherSuites, want) || !slices.Equal(s.weakSuites, []string{weak}) {
		t.Errorf("offered: %x, and not: %q", s.tls.CipherSuites, s.weakSuites)
	}
	for suite, want := range map[string]string{weak: "is insecure", "TLS_X": "does not offer"} {
		if err := (Config{TLS: TLS{CipherSuites: []string{suite}}}).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s alone: %v", suite, err)
		}
	}
}

// ask sends a request with these headers, of which Host is one, and returns the answer's.
func ask(t *testing.T, method, url string, headers map[string]string) (int, http.Header) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(`{"key":"YQ=="}`))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range headers {
		r.Header.Set(name, value)
	}
	if host := headers["Host"]; host != "" {
		r.Host = host
	}
	trusting, err := listen.ClientConfig(listen.TLSFiles{})
	if err != nil {
		t.Fatal(err)
	}
	trusting.InsecureSkipVerify = true //nolint:gosec // which host is asked for is the matter here
	transport := &http.Transport{TLSClientConfig: trusting}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode, resp.Header
}

// TestHostWhitelist: a web page whose name leads to this machine is not answered, and
// with TLS it would not get that far.
func TestHostWhitelist(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: testaid.ShortDir(t), ListenClientURLs: []string{"http://127.0.0.1:0", "https://127.0.0.1:0"}, HostWhitelist: []string{"good.example", "127.0.0.1"}}
	cfg.TLS.Auto = true
	s, _ := start(t, cfg)
	plain, secure := s.Endpoints()[0], s.Endpoints()[1]
	for _, tt := range []struct {
		url, host string
		want      int
	}{
		{plain, "", http.StatusOK}, {plain, "good.example", http.StatusOK}, {plain, "good.example:2379", http.StatusOK},
		{plain, "evil.example", http.StatusMisdirectedRequest}, {secure, "evil.example", http.StatusOK},
	} {
		if code, _ := ask(t, http.MethodPost, tt.url+"/v3/kv/range", map[string]string{"Host": tt.host}); code != tt.want {
			t.Errorf("%s for host %q: %d, want %d", tt.url, tt.host, code, tt.want)
		}
	}
}

// TestCORS: the web pages of these origins may use the JSON API, and no others.
func TestCORS(t *testing.T) {
	t.Parallel()
	s, _ := start(t, Config{DataDir: testaid.ShortDir(t), ListenClientURLs: []string{"http://127.0.0.1:0"}, CORS: []string{"*", "https://ui.example"}})
	url := s.Endpoint() + "/v3/kv/range"
	from := func(origin string) map[string]string {
		return map[string]string{"Origin": origin, "Sec-Fetch-Site": "cross-site", "Access-Control-Request-Method": http.MethodPost}
	}
	for _, method := range []string{http.MethodOptions, http.MethodPost} {
		if code, h := ask(t, method, url, from("https://ui.example")); code != http.StatusOK || h.Get("Access-Control-Allow-Origin") != "https://ui.example" {
			t.Errorf("%s from the origin: %d, %v", method, code, h)
		}
		if code, h := ask(t, method, url, from("https://evil.example")); code == http.StatusOK || h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s from another origin: %d, %v", method, code, h)
		}
	}
	if err := (Config{CORS: []string{"ui.example"}}).Validate(); err == nil || !strings.Contains(err.Error(), "--cors") {
		t.Errorf("a host is taken for an origin: %v", err)
	}
}
