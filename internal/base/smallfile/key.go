package smallfile

import (
	"bytes"
	"fmt"
)

// ExplainKey returns err, the failure to load a private key, or a better error if the file at
// path is encrypted with PKCS #8, which Go cannot decrypt.
func ExplainKey(path string, err error) error {
	if text, _ := Read(path, MaxPEM); bytes.Contains(text, []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----")) {
		return fmt.Errorf("%s is encrypted with PKCS #8, which keelson does not support: "+
			"save the key without a passphrase, readable only by keelson: openssl pkey -in %[1]s -out NEW.key", path)
	}
	return err
}
