package secretfile

import (
	"bytes"
	"fmt"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// ExplainKey returns err, the failure to load a private key, or a better error if the file at
// path is encrypted with PKCS #8, which Go cannot decrypt.
func ExplainKey(path string, err error) error {
	if text, _ := smallfile.Read(path, smallfile.MaxPEM); bytes.Contains(text, []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----")) {
		return fmt.Errorf("%s is encrypted with PKCS #8, which keelson does not support: "+
			"save the key without a passphrase, readable only by keelson: openssl pkey -in %[1]s -out NEW.key", path)
	}
	return err
}
