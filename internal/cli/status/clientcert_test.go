package status_test

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/listen/certtest"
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
