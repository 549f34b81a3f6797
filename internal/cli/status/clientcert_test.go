package status_test

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

func TestClientCertificateExpiry(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	ca.Write(t, dir+"/ca.crt")
	ca.Issue(t, dir, "localhost")
	clitest.NewServer(t, "--listen-client-urls=unixs://"+dir+"/localhost",
		"--cert-file="+dir+"/localhost.crt", "--key-file="+dir+"/localhost.key", "--trusted-ca-file="+dir+"/ca.crt")
	issue := func(name string, days int) {
		ca.IssueAs(t, dir, name, func(c *x509.Certificate) {
			c.NotAfter = time.Now().Add(time.Duration(days*24+12) * time.Hour)
			c.NotBefore = c.NotAfter.AddDate(-1, 0, 0)
		})
	}
	status := "status --endpoints=unixs://" + dir + "/localhost --cacert=" + dir + "/ca.crt --cert=" + dir + "/api.crt --key=" + dir + "/api.key"
	issue("api", 20) // the exit code is that of the test CA, which expires within an hour
	clitest.Settles(t, clitest.ExitFailed, status, `the client "CN=api" expires in 20 days`, "Renew it")
	issue("api", 300)
	clitest.Settles(t, clitest.ExitFailed, status, "client-ca", "~CN=api")
}

// TestRefusedClient: a client's connection outlives its CA.
func TestRefusedClient(t *testing.T) {
	t.Parallel()
	dir, old, fresh := testaid.ShortDir(t), certtest.Named(t, "old"), certtest.Named(t, "new")
	old.Write(t, dir+"/ca.crt")
	old.Issue(t, dir, "localhost")
	clitest.NewServer(t, "--listen-client-urls=unixs://"+dir+"/localhost,unix://"+dir+"/plain",
		"--cert-file="+dir+"/localhost.crt", "--key-file="+dir+"/localhost.key", "--trusted-ca-file="+dir+"/ca.crt")
	connect := func(ca *certtest.Authority) *clientv3.Client {
		client := etcdtest.Connect(t, clientv3.Config{
			Endpoints: []string{"unixs://" + dir + "/localhost"},
			TLS:       &tls.Config{RootCAs: old.Pool(), Certificates: []tls.Certificate{ca.Issue(t, dir, "api")}},
		})
		testaid.Must(t, clitest.ErrOf(client.Get(t.Context(), "a")))
		return client
	}
	status, client := "status --endpoints=unix://"+dir+"/plain", connect(old)
	clitest.Settles(t, clitest.ExitFailed, status, "client-ca", "~CN=api")
	fresh.Write(t, dir+"/ca.crt")
	clitest.Settles(t, clitest.ExitFailed, status, `"CN=api" will be refused when it reconnects: no trusted CA`, "Give it a new certificate")
	testaid.Must(t, client.Close())
	defer connect(fresh).Close()
	clitest.Settles(t, clitest.ExitFailed, status, "client-ca", "~CN=api")
}
