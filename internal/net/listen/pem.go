package listen

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

var (
	utf8BOM  = []byte("\xef\xbb\xbf")
	pemBegin = []byte("-----BEGIN ")
)

// pemBlocks returns the PEM blocks in text.
func pemBlocks(text []byte) (all []*pem.Block) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return all
		}
		all = append(all, block)
	}
}

// checkPEM returns an error if a PEM block in text is malformed, or is a certificate that Go cannot use. Go would silently skip it.
func checkPEM(path string, text []byte) error {
	if begun, read := bytes.Count(text, pemBegin), len(pemBlocks(text)); read < begun {
		return fmt.Errorf("%s: %d of the %d PEM blocks cannot be read: the file is cut off, or a line break between two blocks is missing", path, begun-read, begun)
	}
	for i, b := range pemBlocks(text) {
		if b.Type == "TRUSTED CERTIFICATE" {
			return fmt.Errorf("%s: PEM block %d is in OpenSSL's own format: convert that certificate with openssl x509", path, i+1)
		}
		if _, err := x509.ParseCertificate(b.Bytes); isCert(b) && err != nil {
			return fmt.Errorf("%s: the certificate in PEM block %d cannot be used: %w: replace it, or remove it", path, i+1, err)
		}
	}
	return nil
}

// CheckBundle returns an error if a program would skip a certificate in the file at path. Loading the file reports other errors.
func CheckBundle(path string) error {
	text, _ := smallfile.Read(path, smallfile.MaxPEM)
	return checkPEM(path, bytes.TrimPrefix(text, utf8BOM))
}

func isKey(b *pem.Block) bool  { return strings.HasSuffix(b.Type, "PRIVATE KEY") }
func isCert(b *pem.Block) bool { return b.Type == "CERTIFICATE" }

// isEncrypted reports whether a key needs a passphrase, in PKCS #8 or as OpenSSL
// wrote it before.
func isEncrypted(b *pem.Block) bool {
	return b.Type == "ENCRYPTED PRIVATE KEY" || isKey(b) && strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED")
}

// keyPair makes a pair of what the two files hold.
func keyPair(files TLSFiles, cert, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err == nil {
		return pair, nil
	}
	certs, keys := pemBlocks(cert), pemBlocks(key)
	encrypted := slices.IndexFunc(keys, isEncrypted)
	switch {
	case !slices.ContainsFunc(certs, isCert) && slices.ContainsFunc(certs, isKey) && slices.ContainsFunc(keys, isCert):
		err = fmt.Errorf("%s is the key and %s the certificate: swap them", files.CertFile, files.KeyFile)
	case !slices.ContainsFunc(certs, isCert):
		err = notPEM(files.CertFile, cert, "certificate", "CERTIFICATE", "x509")
	case encrypted >= 0 && encrypted == slices.IndexFunc(keys, isKey):
		err = fmt.Errorf("%s is encrypted, and keelson cannot ask for the passphrase: save the key without one, readable only by keelson: openssl pkey -in %[1]s -out NEW.key", files.KeyFile)
	case !slices.ContainsFunc(keys, isKey):
		err = notPEM(files.KeyFile, key, "private key", "PRIVATE KEY", "pkey")
	default:
		err = mismatch(files, certs, key, err)
	}
	return tls.Certificate{}, fmt.Errorf("certificate %s with key %s: %w", files.CertFile, files.KeyFile, err)
}

// mismatch returns err, with which a certificate file was refused, or a clearer error
// if the key belongs to another certificate.
func mismatch(files TLSFiles, certs []*pem.Block, key []byte, err error) error {
	if !strings.Contains(err.Error(), "does not match") {
		return err
	}
	for _, b := range certs {
		if _, err := tls.X509KeyPair(pem.EncodeToMemory(b), key); err == nil {
			return fmt.Errorf("the key belongs to a later certificate in %s, not to the first: put its certificate first, and the CA certificates after it", files.CertFile)
		}
	}
	return fmt.Errorf("the key does not belong to the certificate; these commands print the same for files that belong together: openssl x509 -noout -pubkey -in %s; openssl pkey -pubout -in %s", files.CertFile, files.KeyFile)
}

// parseCAs returns the certificates in a CA file. Like Go's pools, it skips those it cannot
// parse.
func parseCAs(path string, text []byte) ([]*x509.Certificate, error) {
	var (
		all    []*x509.Certificate
		unread error
	)
	for _, b := range pemBlocks(text) {
		if !isCert(b) {
			continue
		}
		cert, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			unread = err
			continue
		}
		all = append(all, cert)
	}
	switch {
	case len(all) == 0 && unread != nil:
		return nil, fmt.Errorf("CA file %s: %w", path, unread)
	case len(all) == 0:
		return nil, fmt.Errorf("CA file %s: %w", path, notPEM(path, text, "CA certificate", "CERTIFICATE", "x509"))
	}
	return all, nil
}

// notPEM is the error of a file without a PEM block of a kind. It says what the file
// is, and which command converts it.
func notPEM(path string, text []byte, want, kind, openssl string) error {
	found := pemBlocks(text)
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return fmt.Errorf("%s is empty", path)
	case len(found) > 0 && strings.HasSuffix(found[0].Type, "CERTIFICATE REQUEST"):
		return fmt.Errorf("%s is a certificate request: use the certificate that the CA has issued for it", path)
	case len(found) > 0 && found[0].Type == "TRUSTED CERTIFICATE":
		return fmt.Errorf("%s is in OpenSSL's own format: convert it: openssl x509 -in %[1]s -out NEW.pem", path)
	case len(found) > 0 && found[0].Type == "PKCS7":
		return fmt.Errorf("%s is in PKCS #7: convert it: openssl pkcs7 -print_certs -in %[1]s -out NEW.pem", path)
	case len(found) > 0:
		return fmt.Errorf("%s has no %s; it has: %s", path, want, found[0].Type)
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return fmt.Errorf("%s is in UTF-16: convert it: iconv -f UTF-16 -t UTF-8 %[1]s > NEW.pem", path)
	case bytes.HasPrefix(text, []byte("LS0tLS1CRUdJTi")): // -----BEGIN
		return fmt.Errorf("%s is in base64, as in a Kubernetes Secret: decode it: base64 -d %[1]s > NEW.pem", path)
	case isDER(text, kind):
		return fmt.Errorf("%s is in DER: convert it to PEM: openssl %s -inform der -in %[1]s -out NEW.pem", path, openssl)
	case text[0] == 0x30: // a SEQUENCE
		return fmt.Errorf("%s is binary: convert it to PEM; if it is PKCS #12 (.p12, .pfx): openssl pkcs12 -nodes -in %[1]s -out NEW.pem", path)
	case bytes.Contains(text, pemBegin):
		return checkPEM(path, text)
	}
	return fmt.Errorf("%s has no %s in PEM format, which begins with the line -----BEGIN %s-----", path, want, kind)
}

// isDER reports whether data is a certificate, or a key, in DER.
func isDER(data []byte, kind string) bool {
	if kind == "CERTIFICATE" {
		_, err := x509.ParseCertificate(data)
		return err == nil
	}
	_, pkcs8 := x509.ParsePKCS8PrivateKey(data)
	_, pkcs1 := x509.ParsePKCS1PrivateKey(data)
	_, ec := x509.ParseECPrivateKey(data)
	return pkcs8 == nil || pkcs1 == nil || ec == nil
}
