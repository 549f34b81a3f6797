package libpq

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/smallfile"
)

var tlsVersions = map[string]uint16{
	"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
}

// ExplainNoTLS adds the remedy if err says that a server offers no TLS. pgx has only a text for that.
func ExplainNoTLS(err error) error {
	_, hasAnswered := errors.AsType[*pgconn.PgError](err)
	if err == nil || hasAnswered || !strings.Contains(err.Error(), "server refused TLS connection") {
		return err
	}
	return advice.Hint(err, hints.PlaintextDatabase, "sslmode=disable")
}

// secure adds the TLS settings that pgx does not know.
func (s settings) secure(places []*pgconn.FallbackConfig) error {
	oldest, known := tlsVersions[strings.ToLower(s["ssl_min_protocol_version"])]
	newest, also := tlsVersions[strings.ToLower(s["ssl_max_protocol_version"])]
	if !known || !also || newest != 0 && newest < oldest {
		return errors.New("ssl_min_protocol_version and ssl_max_protocol_version: use TLSv1.2 and TLSv1.3, the lower one first")
	}
	var lists []*x509.RevocationList
	for _, p := range places {
		c := p.TLSConfig
		if c == nil {
			continue
		}
		c.MinVersion, c.MaxVersion = oldest, newest
		var err error
		if c.Certificates, err = s.clientCertificates(); err != nil {
			return err
		}
		if c.InsecureSkipVerify && c.VerifyPeerCertificate == nil {
			continue // no certificate is verified, so none can be revoked
		}
		if lists == nil {
			if lists, err = s.revocations(); err != nil {
				return err
			}
		}
		if len(lists) > 0 {
			c.VerifyConnection = func(state tls.ConnectionState) error { return checkRevoked(state.PeerCertificates, c.RootCAs, lists) }
		}
	}
	return nil
}

// listName matches the files of sslcrldir that must be revocation lists.
var listName = regexp.MustCompile(`\.(r\d+|crl)$`)

// revocations reads the lists of sslcrl and sslcrldir, or libpq's default list.
func (s settings) revocations() (lists []*x509.RevocationList, err error) {
	file, dir := s["sslcrl"], s["sslcrldir"]
	if home, err := os.UserHomeDir(); err == nil && file == "" && dir == "" {
		usual := filepath.Join(home, ".postgresql", "root.crl")
		if _, err := os.Stat(usual); err == nil {
			file = usual
		}
	}
	if file != "" {
		if lists, err = readLists(file); err != nil {
			return nil, fmt.Errorf("sslcrl: %w", err)
		}
	}
	if dir == "" {
		return lists, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("sslcrldir: %w", err)
	}
	for _, e := range entries {
		// Like libpq, tolerate other entries: a mounted Secret has subdirectories, and may have certificates.
		more, err := readLists(filepath.Join(dir, e.Name()))
		if err != nil && listName.MatchString(e.Name()) {
			return nil, fmt.Errorf("sslcrldir: %w", err)
		}
		lists = append(lists, more...)
	}
	if len(entries) > 0 && len(lists) == 0 {
		return nil, fmt.Errorf("sslcrldir: %s has no readable version 2 certificate revocation list in PEM format", dir)
	}
	return lists, nil
}

// readLists reads a file with at least one revocation list.
func readLists(file string) (lists []*x509.RevocationList, err error) {
	text, err := smallfile.Read(file, smallfile.MaxPEM)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid version 2 certificate revocation list: %w", file, err)
		}
		lists = append(lists, list)
	}
	if len(lists) == 0 {
		return nil, fmt.Errorf("%s has no certificate revocation list in PEM format", file)
	}
	return lists, nil
}

// checkRevoked accepts a server's certificate only if a valid list of its issuer does not
// revoke it. The same holds for every certificate between it and a root. OpenSSL does
// this for libpq.
func checkRevoked(certificates []*x509.Certificate, roots *x509.CertPool, lists []*x509.RevocationList) error {
	others := x509.NewCertPool()
	for _, c := range certificates[1:] {
		others.AddCert(c)
	}
	chains, err := certificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: others})
	for _, chain := range chains {
		if err = checkChain(chain, lists); err == nil {
			return nil
		}
	}
	return err
}

func checkChain(chain []*x509.Certificate, lists []*x509.RevocationList) error {
	for i, c := range chain[:len(chain)-1] {
		listed := false
		for _, list := range lists {
			if !bytes.Equal(list.RawIssuer, c.RawIssuer) || list.CheckSignatureFrom(chain[i+1]) != nil ||
				!list.NextUpdate.IsZero() && list.NextUpdate.Before(time.Now()) {
				continue
			}
			listed = true
			for _, revoked := range list.RevokedCertificateEntries {
				if revoked.SerialNumber.Cmp(c.SerialNumber) == 0 {
					return fmt.Errorf("the certificate of %s was revoked", c.Subject)
				}
			}
		}
		if !listed {
			return fmt.Errorf("sslcrl: no list in force from %s, which issued the certificate of %s", c.Issuer, c.Subject)
		}
	}
	return nil
}
