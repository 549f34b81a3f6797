package sqllog_test

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestEncryptedKey: both drivers say that a client key is encrypted, and how to decrypt it.
func TestEncryptedKey(t *testing.T) {
	cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	certtest.New(t).Write(t, cert)
	testaid.Must(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("secret")}), 0o600))
	d := sharedServer(t, "mysql").fresh()
	_, my := d.open(d.url(d.name)+"&ssl-cert="+cert+"&ssl-key="+key, sharedtest.Quiet())
	for _, err := range []error{my, postgres.CheckURL("postgres://u@db.invalid/d?sslpassword=word&sslcert=" + cert + "&sslkey=" + key)} {
		if err == nil || !strings.HasSuffix(err.Error(), "openssl pkey -in "+key+" -out NEW.key") {
			t.Error(err)
		}
	}
}
