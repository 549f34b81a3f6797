package embed

import (
	"crypto/tls"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

const (
	apiServerLease = "/registry/masterleases/10.0.0.1"
	onSocket       = "socket"
)

// startWithCertificates returns a server, and a function that connects with a name's certificate, or onSocket.
func startWithCertificates(t *testing.T, cfg Config, namesUsers bool) (*Server, func(name string) *clientv3.Client) {
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, path("ca.crt"))
	ca.Issue(t, dir, "server")
	cfg.ListenClientURLs, cfg.BcryptCost = []string{"unixs://" + path("server"), "unix://" + path("plain")}, 4
	cfg.TLS = TLS{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt"), ClientCertAuth: namesUsers}
	s, _ := start(t, cfg)
	return s, func(name string) *clientv3.Client {
		if name == onSocket {
			return etcdtest.Connect(t, clientv3.Config{Endpoints: cfg.ListenClientURLs[1:]})
		}
		secure := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, dir, name)}, MinVersion: tls.VersionTLS12}
		return etcdtest.Connect(t, clientv3.Config{Endpoints: cfg.ListenClientURLs[:1], TLS: secure})
	}
}

// addUsers adds those of the form name[:password][=prefix]. Without a prefix, a user gets the role root.
func addUsers(t *testing.T, c *clientv3.Client, users string) {
	ctx := testaid.Context(t)
	for _, user := range strings.Fields(users) {
		user, prefix, _ := strings.Cut(user, "=")
		name, password, _ := strings.Cut(user, ":")
		testaid.Must(t, errorOf(c.UserAddWithOptions(ctx, name, password, &clientv3.UserAddOptions{NoPassword: password == ""})))
		role := "root"
		if prefix != "" {
			role = name
			testaid.Must(t, errorOf(c.RoleAdd(ctx, role)))
			all := clientv3.PermissionType(clientv3.PermReadWrite)
			testaid.Must(t, errorOf(c.RoleGrantPermission(ctx, role, prefix, clientv3.GetPrefixRangeEnd(prefix), all)))
		}
		testaid.Must(t, errorOf(c.UserGrantRole(ctx, name, role)))
	}
}

func renewLease(t *testing.T, apiServer *clientv3.Client) error {
	isCurrent := clientv3.Compare(clientv3.ModRevision(apiServerLease), ">", -1)
	return errorOf(apiServer.Txn(testaid.Context(t)).If(isCurrent).Then(clientv3.OpPut(apiServerLease, "")).Commit())
}

func warnsOfLockout(t *testing.T, s *Server) bool {
	isRisk := func(p health.Problem) bool { return p.Code == string(health.CodeLockoutRisk) }
	return slices.ContainsFunc(s.reporter.Judge(testaid.Context(t)).Warnings, isRisk)
}

func TestEnableLocksNobodyOut(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		unnamed                  bool // without --client-cert-auth
		tokens                   string
		users, caller, apiServer string
		refused, warns           bool
	}{
		"as in the manual":           {users: "root api", caller: "root", apiServer: "api"},
		"a tenant":                   {users: "root api=/registry/", caller: "root", apiServer: "api"},
		"root's certificate follows": {users: "root", caller: onSocket},
		"root has a password":        {users: "root:pw", caller: "stranger"},
		"only passwords":             {unnamed: true, users: "root:pw", caller: "root", warns: true},

		"certificates name nobody":   {unnamed: true, users: "root", caller: "root", refused: true, warns: true},
		"a user for the certificate": {unnamed: true, users: "root:pw admin", caller: "admin", refused: true, warns: true},
		"no way to log in":           {unnamed: true, users: "root", caller: onSocket, refused: true, warns: true},
		"the caller is no user":      {users: "root", caller: "stranger", refused: true},
		"the caller is not root":     {users: "root app=/app/", caller: "app", refused: true},
		"passwords are off":          {tokens: "none", users: "root:pw", caller: "stranger", refused: true},

		"the API is on the socket":    {users: "root api", caller: "root", apiServer: onSocket, refused: true, warns: true},
		"the API is no user":          {users: "root", caller: "root", apiServer: "api", refused: true, warns: true},
		"the API lacks rights":        {users: "root api=/app/", caller: "root", apiServer: "api", refused: true, warns: true},
		"the API's name is not taken": {unnamed: true, users: "root:pw api", caller: onSocket, apiServer: "api", refused: true, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, connect := startWithCertificates(t, Config{AuthToken: tt.tokens}, !tt.unnamed)
			caller, apiServer := connect(tt.caller), (*clientv3.Client)(nil)
			if tt.apiServer != "" {
				apiServer = connect(tt.apiServer)
				testaid.Must(t, renewLease(t, apiServer))
			}
			if warnsOfLockout(t, s) {
				t.Error("a warning before there are users")
			}
			addUsers(t, caller, tt.users)
			if got := warnsOfLockout(t, s); got != tt.warns {
				t.Errorf("the status warns: %t", got)
			}
			_, err := caller.AuthEnable(testaid.Context(t))
			if (status.Code(err) == codes.FailedPrecondition) != tt.refused || s.backend.newest().store.Auth().Enabled() == tt.refused {
				t.Errorf("enable: %v", err)
			}
			if apiServer != nil {
				testaid.Must(t, renewLease(t, apiServer))
			}
		})
	}
}

// TestEnableAsksOtherServers follows the advice of the refusal, for a kube-apiserver that uses another server than the operator.
func TestEnableAsksOtherServers(t *testing.T) {
	t.Parallel()
	for name, configs := range map[string]func(*testing.T) []Config{
		"cluster": func(t *testing.T) []Config {
			dir := testaid.ShortDir(t)
			return Fixture.Configs(dir, 2)
		},
		"PostgreSQL": func(t *testing.T) []Config {
			tier.Gate(t)
			url := pgtest.ForTest(t).URL("postgres")
			return []Config{{Name: "a", Datastore: url}, {Name: "b", Datastore: url}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := configs(t)
			first, connect := startWithCertificates(t, all[0], true)
			second, connectThere := startWithCertificates(t, all[1], true)
			awaitReady(t, first)
			awaitReady(t, second)
			root, apiServer := connect("root"), connectThere(onSocket)
			addUsers(t, root, "root api")
			checkHealth := func() error { return errorOf(apiServer.Get(t.Context(), "/registry/health")) } // a write would make new nodes wait
			testaid.Eventually(t, "the first server learns of it", func() bool {
				err := checkHealth()
				seen, _ := first.reporter.OtherAPIServers(t.Context())
				return err == nil && len(seen) == 1
			})
			refusesEnable(t, root, "would be locked out")

			testaid.Must(t, apiServer.Close())
			apiServer = connectThere("api")
			testaid.Eventually(t, "authentication is on", func() bool {
				return checkHealth() == nil && errorOf(root.AuthEnable(t.Context())) == nil
			})
			testaid.Must(t, renewLease(t, apiServer))
		})
	}
}

func refusesEnable(t *testing.T, c *clientv3.Client, reason string) {
	t.Helper()
	if _, err := c.AuthEnable(testaid.Context(t)); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), reason) {
		t.Fatalf("enable: %v, want %q", err, reason)
	}
}

func awaitEnable(t *testing.T, c *clientv3.Client) {
	t.Helper()
	testaid.Eventually(t, "authentication is on", func() bool { return errorOf(c.AuthEnable(t.Context())) == nil })
}

func TestEnableAfterRestart(t *testing.T) {
	t.Parallel()
	for key, waits := range map[string]bool{
		apiServerLease: true, "/tenant/leases/kube-system/apiserver-abc": true, "compact_rev_key": true,
		"/registry/images/a": false, "/bootstrap/a": false,
	} {
		t.Run(strings.ReplaceAll(key, "/", "_"), func(t *testing.T) {
			t.Parallel()
			cfg := Config{DataDir: testaid.ShortDir(t)}
			s, connect := startWithCertificates(t, cfg, true)
			addUsers(t, connect("root"), "root")
			testaid.Must(t, errorOf(connect(onSocket).Put(testaid.Context(t), key, "")))
			testaid.Must(t, s.Close())
			_, connect = startWithCertificates(t, cfg, true)
			if waits {
				refusesEnable(t, connect("root"), "try again in 30 seconds")
			} else {
				testaid.Must(t, errorOf(connect("root").AuthEnable(testaid.Context(t))))
			}
		})
	}
}

// TestEnableWaitsForOtherServers follows the advice of the refusals, with a kube-apiserver that stays stopped.
func TestEnableWaitsForOtherServers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, configs := range map[string]func(*testing.T) []Config{
		"cluster": func(t *testing.T) []Config { return Fixture.Configs(testaid.ShortDir(t), 3) },
		"PostgreSQL": func(t *testing.T) []Config {
			url := pgtest.ForTest(t).URL("postgres")
			return []Config{{Name: "n1", Datastore: url}, {Name: "n2", Datastore: url}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := configs(t)
			first, connect := startWithCertificates(t, all[0], true)
			var last *Server
			for _, cfg := range all[1:] {
				last, _ = startWithCertificates(t, cfg, true)
			}
			awaitReady(t, first)
			awaitReady(t, last)
			root, lastConfig := connect("root"), all[len(all)-1]
			addUsers(t, root, "root")
			testaid.Must(t, errorOf(root.Put(testaid.Context(t), apiServerLease, "")))
			awaitEnable(t, root)
			testaid.Must(t, errorOf(root.AuthDisable(testaid.Context(t))))

			testaid.Must(t, last.Close())
			if name == "cluster" {
				refusesEnable(t, root, lastConfig.Name+" does not answer")
			}
			last, _ = startWithCertificates(t, lastConfig, true)
			awaitReady(t, last)
			testaid.Eventually(t, "the refusal names the new server", func() bool {
				_, err := root.AuthEnable(t.Context())
				if err == nil {
					t.Fatal("authentication is on")
				}
				return strings.Contains(err.Error(), lastConfig.Name) && strings.Contains(err.Error(), "has just started")
			})
			awaitEnable(t, root)
		})
	}
}
