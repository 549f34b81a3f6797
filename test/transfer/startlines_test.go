package transfer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestStartLines: with the arguments that another project gives to kine, a kube-apiserver
// runs on kine, then on keelson, and after an export on kine again. Objects keep their
// resource versions.
func TestStartLines(t *testing.T) {
	tier.Scheduled(t, "kine")
	lines, err := os.ReadFile("testdata/kine-start-lines")
	testaid.Must(t, err)
	for line := range strings.Lines(string(lines)) {
		if name, args, _ := strings.Cut(line, " "); name != "#" {
			t.Run(name, func(t *testing.T) { switchAndReturn(t, name, args) })
		}
	}
}

// kineHost has what a start line refers to, under a directory and on free ports.
func kineHost(t *testing.T, name, line string) (dir string, pki harness.PKI, args []string) {
	dir = harness.TempDir(t)
	testaid.Must(t, os.Chmod(dir, 0o755))
	pki = harness.NewPKI(t, dir)
	// The databases may run as another user, and PostgreSQL wants to own its key.
	testaid.Must(t, exec.Command("chmod", "644", pki.CA, pki.ServerCert, pki.ServerKey).Run())
	database, metrics := harness.FreeAddress(t), harness.FreeAddress(t)
	host, port, err := net.SplitHostPort(database)
	testaid.Must(t, err)
	switch name {
	case "kamaji-postgres":
		p := harness.StartPostgres(t)
		_, err = p.Query(fmt.Sprintf(`CREATE ROLE tenant LOGIN PASSWORD 'secret'; CREATE DATABASE tenant OWNER tenant;
			COPY (SELECT) TO PROGRAM 'cat > /dev/null; install -m 600 %s server.key; cp %s server.crt;
				printf "local all all trust\nhostssl all all samehost scram-sha-256 clientcert=verify-ca\n" > pg_hba.conf';
			ALTER SYSTEM SET ssl = on; ALTER SYSTEM SET ssl_ca_file = '%s'`, pki.ServerKey, pki.ServerCert, pki.CA))
		testaid.Must(t, err)
		testaid.Must(t, p.Listen(host, port))
	case "kamaji-mysql":
		m := harness.StartMySQL(t, "skip-name-resolve", "bind-address="+host, "port="+port, "ssl-ca="+pki.CA, "ssl-cert="+pki.ServerCert, "ssl-key="+pki.ServerKey)
		_, err = m.Query(`CREATE DATABASE tenant; CREATE USER tenant@'%' IDENTIFIED BY 'secret' REQUIRE X509;
			GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, INDEX ON tenant.* TO tenant@'%'`)
		testaid.Must(t, err)
	}
	return dir, pki, strings.Fields(strings.NewReplacer(
		"/var/lib/k0s/db", dir, "/run/k0s/kine", dir, "/data", dir, "/uds/kine", dir+"/socket",
		"/certs/ca.crt", pki.CA, "/certs/server.crt", pki.ClientCert, "/certs/server.key", pki.ClientKey,
		"127.0.0.1:5432", database, "127.0.0.1:3306", database, "127.0.0.1:2381", metrics, ":2380", metrics,
	).Replace(line))
}

func switchAndReturn(t *testing.T, name, line string) {
	dir, pki, args := kineHost(t, name, line)
	values := map[string]string{}
	for _, arg := range args {
		flag, value, _ := strings.Cut(arg, "=")
		values[flag] = value
	}
	dropIn := filepath.Join(dir, "kine")
	testaid.Must(t, os.Symlink(harness.KeelsonBinary(t), dropIn))
	versions := map[string]string{}
	for stage, program := range []string{harness.Tool(t, "kine"), dropIn, harness.Tool(t, "kine")} {
		k := &kine{Process: harness.StartProcess(t, dir, "kine", program, args...), endpoint: values["--listen-address"]}
		testaid.Must(t, k.await(t).Close())
		api := startAPIServer(t, dir, pki, k.endpoint)
		const path = "/api/v1/namespaces/kube-public/configmaps"
		var list struct{ Items []configMap }
		testaid.Must(t, api.do(t.Context(), http.MethodGet, path, nil, &list))
		found := map[string]string{}
		for _, cm := range list.Items {
			found[cm.Metadata.Name] = cm.Metadata.ResourceVersion
		}
		if !maps.Equal(found, versions) {
			t.Fatalf("stage %d: resource versions %v, want %v", stage, found, versions)
		}
		created := configMap{}
		created.Metadata.Name = fmt.Sprint("stage-", stage)
		testaid.Must(t, api.do(t.Context(), http.MethodPost, path, created, &created))
		for _, cm := range append(list.Items, created) {
			cm.Data = map[string]string{"stage": fmt.Sprint(stage)}
			testaid.Must(t, api.do(t.Context(), http.MethodPut, path+"/"+cm.Metadata.Name, cm, &cm))
			versions[cm.Metadata.Name] = cm.Metadata.ResourceVersion
		}
		api.Kill()
		testaid.Must(t, k.Stop())
		if program == dropIn {
			keelson(t, "export", "--to=kine:"+values["--endpoint"], "--cacert="+values["--ca-file"], "--cert="+values["--cert-file"], "--key="+values["--key-file"])
		}
	}
}

type configMap struct {
	Metadata struct {
		Name            string `json:"name"`
		ResourceVersion string `json:"resourceVersion,omitempty"`
	} `json:"metadata"`
	Data map[string]string `json:"data"`
}

// apiServer is a kube-apiserver, and a client of it.
type apiServer struct {
	*harness.Process
	url    string
	client *http.Client
}

func startAPIServer(t *testing.T, dir string, pki harness.PKI, etcd string) apiServer {
	address := harness.FreeAddress(t)
	host, port, err := net.SplitHostPort(address)
	testaid.Must(t, err)
	flags := []string{
		"--etcd-servers=" + etcd, "--bind-address=" + host, "--secure-port=" + port,
		"--tls-cert-file=" + pki.ServerCert, "--tls-private-key-file=" + pki.ServerKey, "--client-ca-file=" + pki.CA,
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=" + pki.ServerKey,
		"--service-account-signing-key-file=" + pki.ServerKey, "--service-cluster-ip-range=10.96.0.0/24",
	}
	pair, err := tls.LoadX509KeyPair(pki.ClientCert, pki.ClientKey)
	testaid.Must(t, err)
	ca, err := os.ReadFile(pki.CA)
	testaid.Must(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	api := apiServer{harness.StartProcess(t, dir, "kube-apiserver", harness.Tool(t, "kube-apiserver"), flags...),
		"https://" + address, &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
	testaid.Must(t, api.WaitReady(patience, func(ctx context.Context) error {
		if err := api.do(ctx, http.MethodGet, "/readyz", nil, nil); err != nil {
			return err
		}
		return api.do(ctx, http.MethodGet, "/api/v1/namespaces/kube-public", nil, nil)
	}))
	return api
}

func (a apiServer) do(ctx context.Context, method, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(string(body)))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s", method, path, body)
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body, out)
}
