package transfer

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// password is the password of the user kine in MariaDB.
const password = "of-the-deep-sea"

// startMariaDB starts a MariaDB that listens on a unix socket, and returns the URL of one
// of its databases in kine's form.
func startMariaDB(t *testing.T) string {
	t.Helper()
	db := harness.StartMySQL(t)
	_, err := db.Query("CREATE USER kine@localhost IDENTIFIED BY '" + password + "'; GRANT ALL ON *.* TO kine@localhost")
	testaid.Must(t, err)
	return "mysql://kine:" + password + "@unix(" + db.Socket() + ")/kine"
}

// TestMySQLOverTLS connects to MariaDB in the same ways as kine: with kine's flags for
// certificates, and with the values of tls in a URL.
func TestMySQLOverTLS(t *testing.T) {
	tier.Full(t)
	dir := harness.TempDir(t)
	testaid.Must(t, os.Chmod(dir, 0o755))
	pki := harness.NewPKI(t, dir)
	for _, file := range []string{pki.CA, pki.ServerCert, pki.ServerKey} {
		testaid.Must(t, os.Chmod(file, 0o644)) // if the test runs as root, MariaDB runs as another user
	}
	address := harness.FreeAddress(t)
	host, port, err := net.SplitHostPort(address)
	testaid.Must(t, err)
	init := ""
	for user, must := range map[string]string{"kine": "X509", "anybody": "SSL"} {
		init += "CREATE USER " + user + "@'" + host + "' IDENTIFIED BY '" + password + "' REQUIRE " + must + ";\nGRANT ALL ON *.* TO " + user + "@'" + host + "';\n"
	}
	db := harness.StartMySQL(t, "skip-name-resolve", "bind-address="+host, "port="+port,
		"ssl-ca="+pki.CA, "ssl-cert="+pki.ServerCert, "ssl-key="+pki.ServerKey)
	_, err = db.Query(init)
	testaid.Must(t, err)
	certificates := []string{"--cacert", pki.CA, "--cert", pki.ClientCert, "--key", pki.ClientKey}
	place := func(user, parameters string) string {
		return "mysql://" + user + "@tcp(" + address + ")/kine" + parameters
	}
	k := startKine(t, "", "mysql://kine:"+password+"@tcp("+address+")/kine", "--ca-file", pki.CA, "--cert-file", pki.ClientCert, "--key-file", pki.ClientKey)
	_, want := fill(t, k, 1)
	testaid.Must(t, k.Stop())

	t.Setenv("MYSQL_PWD", password)
	for _, from := range [][]string{
		append([]string{place("kine", "")}, certificates...),
		append([]string{place("kine", "?tls=false")}, certificates...), // the flags override the URL, as in kine
		{place("anybody", ""), "--cacert", pki.CA},
		{place("anybody", ""), "--insecure-skip-tls-verify"},
		{place("anybody", "?tls=skip-verify")},
		{place("anybody", "?tls=preferred")},
	} {
		if said := keelson(t, append([]string{"import", "--dry-run", "--from"}, from...)...); !strings.Contains(said, fmt.Sprint("revision ", want.revision)) {
			t.Errorf("%s: %s", from, said)
		}
	}
	for said, from := range map[string][]string{
		"certificate signed by unknown authority": {place("anybody", "?tls=true")},
		"Access denied for user 'anybody'":        {place("anybody", "")},
		"Access denied for user 'kine'":           {place("kine", ""), "--cacert", pki.CA},
		"URL of kine's datastore":                 {place("kine", "?tls=another")},
	} {
		fails(t, said, append([]string{"import", "--dry-run", "--from"}, from...)...)
	}
	data := filepath.Join(t.TempDir(), "data")
	keelson(t, append([]string{"import", "--to", data, "--from", place("kine", "")}, certificates...)...)
	keelson(t, append([]string{"verify", place("kine", ""), data}, certificates...)...)
}
