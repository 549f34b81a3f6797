package embed

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// exposed is a server with the users root and tenant, both with the password x. It has
// the sockets plain, server (with client certificates) and metrics in dir.
type exposed struct {
	*Server
	t     *testing.T
	dir   string
	ca    *certtest.Authority
	admin *clientv3.Client
}

func (e *exposed) must(_ any, err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func startExposed(t *testing.T, cfg Config) (e *exposed, logged func(field string) []any) {
	t.Helper()
	e = &exposed{t: t, dir: testaid.ShortDir(t), ca: certtest.New(t)}
	path := func(name string) string { return filepath.Join(e.dir, name) }
	e.ca.Write(t, path("ca.crt"))
	e.ca.Issue(t, e.dir, "server")
	cfg.DataDir, cfg.BcryptCost = path("data"), 4
	cfg.ListenClientURLs = []string{"unix://" + path("plain"), "unixs://" + path("server")}
	cfg.ListenMetricsURLs = []string{"unix://" + path("metrics")}
	cfg.TLS = TLS{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt"), ClientCertAuth: true}
	s, logs := start(t, cfg)
	e.Server, e.admin = s, etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()[:1]})
	ctx := testaid.Context(t)
	for _, name := range []string{"root", "tenant"} {
		e.must(e.admin.UserAdd(ctx, name, "x"))
		e.must(e.admin.RoleAdd(ctx, name))
		e.must(e.admin.UserGrantRole(ctx, name, name))
	}
	e.must(e.admin.RoleGrantPermission(ctx, "tenant", "/t/", "/t0", clientv3.PermissionType(clientv3.PermReadWrite)))
	return e, func(field string) (values []any) {
		for _, line := range logs.AllEntries() {
			if value, ok := line.Data[field]; ok {
				values = append(values, value)
			}
		}
		return values
	}
}

func (e *exposed) tlsAs(user string) *tls.Config {
	return &tls.Config{RootCAs: e.ca.Pool(), Certificates: []tls.Certificate{e.ca.Issue(e.t, e.dir, user)}, ServerName: "server", MinVersion: tls.VersionTLS12}
}

// dialer connects to a socket, from a socket with the given name unless that is empty.
func (e *exposed) dialer(socket, from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) {
		var d net.Dialer
		if from != "" {
			d.LocalAddr = &net.UnixAddr{Net: "unix", Name: filepath.Join(e.dir, from)}
		}
		return d.DialContext(ctx, "unix", filepath.Join(e.dir, socket))
	}
}

// httpCall is a GET, or a POST if it has a body.
type httpCall struct {
	socket, from, path, body string
	certificate              string
	header                   http.Header
}

// open returns the response as soon as it has a header.
func (e *exposed) open(c httpCall) *http.Response {
	e.t.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return e.dialer(c.socket, c.from)(ctx, "") }}
	e.t.Cleanup(transport.CloseIdleConnections)
	method, scheme := http.MethodGet, "http"
	if c.body != "" {
		method = http.MethodPost
	}
	if c.certificate != "" {
		scheme, transport.TLSClientConfig = "https", e.tlsAs(c.certificate)
	}
	req, err := http.NewRequestWithContext(testaid.Context(e.t), method, scheme+"://server"+c.path, strings.NewReader(c.body))
	e.must(nil, err)
	if c.header != nil {
		req.Header = c.header
	}
	resp, err := transport.RoundTrip(req)
	e.must(nil, err)
	e.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

func (e *exposed) call(c httpCall) string {
	e.t.Helper()
	body, err := io.ReadAll(e.open(c).Body) //nolint:bodyclose // open closes it
	e.must(nil, err)
	return string(body)
}

// TestUserMetricsAreForRoot: on a client URL only root sees the metrics that name users.
func TestUserMetricsAreForRoot(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{QuotaUserBytes: 8 << 20})
	e.must(e.admin.AuthEnable(testaid.Context(t)))
	token := func(user string) http.Header {
		resp, err := e.admin.Authenticate(testaid.Context(t), user, "x")
		e.must(nil, err)
		return http.Header{"Authorization": {"Bearer " + resp.Token}}
	}
	password := func(user, password string) http.Header {
		r := http.Request{Header: http.Header{}}
		r.SetBasicAuth(user, password)
		return r.Header
	}
	for name, tt := range map[string]struct {
		httpCall
		sees bool
	}{
		"metrics URL":          {httpCall{socket: "metrics"}, true},
		"anonymous":            {httpCall{socket: "plain"}, false},
		"root's token":         {httpCall{socket: "plain", header: token("root")}, true},
		"tenant's token":       {httpCall{socket: "plain", header: token("tenant")}, false},
		"bad token":            {httpCall{socket: "plain", header: http.Header{"Authorization": {"x"}}}, false},
		"root's password":      {httpCall{socket: "plain", header: password("root", "x")}, true},
		"wrong password":       {httpCall{socket: "plain", header: password("root", "y")}, false},
		"tenant's password":    {httpCall{socket: "plain", header: password("tenant", "x")}, false},
		"root's certificate":   {httpCall{socket: "server", certificate: "root"}, true},
		"tenant's certificate": {httpCall{socket: "server", certificate: "tenant"}, false},
	} {
		tt.path = "/metrics"
		got := e.call(tt.httpCall)
		if sees := strings.Contains(got, "tenant") || strings.Contains(got, "/t/"); sees != tt.sees || !strings.Contains(got, "etcd_server_has_leader 1") {
			t.Errorf("%s: sees users: %v, in %d bytes", name, sees, len(got))
		}
	}
}

// TestMetricsWithoutPasswords: where nobody can log in, a password does not open the metrics either.
func TestMetricsWithoutPasswords(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{QuotaUserBytes: 8 << 20, AuthToken: "none"})
	e.must(e.admin.AuthEnable(testaid.Context(t)))
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth("root", "x")
	for certificate, want := range map[string]bool{"tenant": false, "root": true} {
		got := e.call(httpCall{socket: "server", certificate: certificate, path: "/metrics", header: r.Header})
		if sees := strings.Contains(got, "keelson_user_"); sees != want {
			t.Errorf("root's password and the certificate of %s: sees users: %v", certificate, sees)
		}
	}
}

// TestCommandLineIsMasked: the profiler shows the names of flags, and no values.
func TestCommandLineIsMasked(t *testing.T) {
	t.Parallel()
	got := withoutValues([]string{"keelson", "--datastore=postgres://u:secret@h/d", "--enable-pprof", "--datastore", "mysql://u:secret@h/d?a=b", "-datastore=secret"})
	if want := []string{"keelson", "--datastore=xxxxx", "--enable-pprof", "--datastore", "xxxxx", "xxxxx"}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	e, _ := startExposed(t, Config{EnablePprof: true})
	for _, socket := range []string{"plain", "metrics"} {
		// go test passes flags such as -test.timeout.
		if got := e.call(httpCall{socket: socket, path: "/debug/pprof/cmdline"}); strings.Contains(got, "-test.") || !strings.Contains(got, "xxxxx") {
			t.Errorf("%s: %q", socket, got)
		}
	}
}

// TestAddressCannotBeForged: neither a header nor the name of the client's own socket
// changes the address by which password attempts are limited and logged.
func TestAddressCannotBeForged(t *testing.T) {
	t.Parallel()
	e, logged := startExposed(t, Config{})
	e.must(e.admin.AuthEnable(testaid.Context(t)))
	for i := range 2 {
		forged := fmt.Sprintf("192.0.2.%d", i)
		for _, c := range []httpCall{
			{header: http.Header{"X-Forwarded-For": {forged}}},
			{header: http.Header{"Grpc-Metadata-X-Forwarded-For": {forged}}},
			{from: forged + ":1"},
		} {
			c.socket, c.path, c.body = "plain", "/v3/auth/authenticate", `{"name":"root","password":"wrong"}`
			e.call(c)
		}
		conn, err := grpc.NewClient("passthrough:///keelson", grpc.WithContextDialer(e.dialer("plain", forged+":2")), grpc.WithTransportCredentials(insecure.NewCredentials()))
		e.must(nil, err)
		_, err = pb.NewAuthClient(conn).Authenticate(metadata.AppendToOutgoingContext(testaid.Context(t), "x-forwarded-for", forged), &pb.AuthenticateRequest{Name: "root", Password: "wrong"})
		if err == nil {
			t.Error("a wrong password is accepted")
		}
		e.must(nil, conn.Close())
	}
	if got := logged("remote-addr"); !slices.Equal(got, slices.Repeat([]any{"unix"}, 8)) {
		t.Errorf("the log has the addresses %q", got)
	}
}

// TestCertificateWatchSurvivesEnable: a client such as kube-apiserver, whose certificate
// names a user with the right, keeps its watch when authentication is turned on.
func TestCertificateWatchSurvivesEnable(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{})
	ctx := testaid.Context(t)
	conn, err := grpc.NewClient("passthrough:///server", grpc.WithContextDialer(e.dialer("server", "")), grpc.WithTransportCredentials(credentials.NewTLS(e.tlsAs("tenant"))))
	e.must(nil, err)
	defer func() { _ = conn.Close() }()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	e.must(nil, err)
	for _, key := range []string{"/t/k", "/other"} {
		e.must(nil, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
		e.must(stream.Recv())
	}
	anonymous := e.open(httpCall{socket: "plain", path: "/v3/watch", body: `{"create_request":{"key":"YQ=="}}`}) //nolint:bodyclose // open closes it
	e.must(e.admin.AuthEnable(ctx))
	if resp, err := stream.Recv(); err != nil || !resp.Canceled || resp.WatchId != 1 {
		t.Fatalf("the watch without a right: %v, %v", resp, err)
	}
	e.must(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("/t/k")}))
	if resp, err := stream.Recv(); err != nil || len(resp.Events) != 1 {
		t.Errorf("the watch with a right: %v, %v", resp, err)
	}
	lines := bufio.NewScanner(anonymous.Body)
	lines.Scan() // the watch was created
	if !lines.Scan() || !strings.Contains(lines.Text(), "user name is empty") {
		t.Errorf("the watch of the gateway: %s, %v", lines.Text(), lines.Err())
	}
}

// TestGatewayStreamsAreNotShared: one client's streams and waiting locks do not use up
// --max-concurrent-streams for all clients of the gateway.
func TestGatewayStreamsAreNotShared(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{MaxConcurrentStreams: 1})
	for range 2 {
		e.open(httpCall{socket: "plain", path: "/v3/watch", body: `{"create_request":{"key":"YQ=="}}`}) //nolint:bodyclose // open closes it
	}
	lock := httpCall{socket: "plain", path: "/v3/lock/lock", body: `{"name":"bA=="}`}
	e.call(lock)
	waiting, err := e.dialer("plain", "")(testaid.Context(t), "")
	e.must(nil, err)
	defer func() { _ = waiting.Close() }()
	e.must(fmt.Fprintf(waiting, "POST %s HTTP/1.1\r\nHost: server\r\nContent-Length: %d\r\n\r\n%s", lock.path, len(lock.body), lock.body))
	for ctx := testaid.Context(t); ; {
		claims, err := e.admin.Get(ctx, "l/", clientv3.WithPrefix())
		if e.must(nil, err); claims.Count == 2 {
			break
		}
	}
	if got := e.call(httpCall{socket: "plain", path: "/v3/kv/range", body: `{"key":"YQ=="}`}); !strings.Contains(got, "header") {
		t.Errorf("another request: %s", got)
	}
}

// TestMetricsConnectionsAreNotHeld: idle connections do not keep a probe out.
func TestMetricsConnectionsAreNotHeld(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{})
	for range 2 * metricsConns { // each call leaves its connection open
		if got := e.call(httpCall{socket: "metrics", path: "/livez"}); got != "ok\n" {
			t.Fatalf("/livez: %q", got)
		}
	}
}

// TestLoginDryRun: a password can be tried before authentication is turned on.
func TestLoginDryRun(t *testing.T) {
	t.Parallel()
	e, _ := startExposed(t, Config{})
	e.must(e.admin.UserAdd(testaid.Context(t), "empty", ""))
	dry := http.Header{"Grpc-Metadata-Keelson-Dry-Run": {"1"}}
	for _, tt := range []struct {
		user, password string
		header         http.Header
		want           string
	}{
		{"root", "x", dry, `{"header"`}, {"root", "x y", dry, "authentication failed"}, {"nobody", "x", dry, "authentication failed"},
		{"empty", "", dry, "authentication failed"}, {"root", "x", nil, "authentication is not enabled"},
	} {
		got := e.call(httpCall{socket: "plain", path: "/v3/auth/authenticate", header: tt.header, body: fmt.Sprintf(`{"name":%q,"password":%q}`, tt.user, tt.password)})
		if !strings.Contains(got, tt.want) || strings.Contains(got, "token") {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}
