package listen

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// TLSFiles say which certificates a server shows and which it asks for.
type TLSFiles struct {
	CertFile      string // chain, PEM
	KeyFile       string // PEM
	TrustedCAFile string // bundle that client certificates must chain to, PEM
	// AllowedHostnames: a client certificate must be valid for one of them.
	// Empty allows all.
	AllowedHostnames []string
	AllowedCNs       []string // of the other side's certificate; empty allows all
	CRLFile          string   // certificates that are refused, PEM or DER
	Anyone           bool     // the certificates of those that are called are not verified
	Peers            bool     // other nodes see the certificate, as a server's and as a client's
	MinVersion       uint16   // 0 is TLS 1.2
	MaxVersion       uint16   // 0 is the newest
	CipherSuites     []uint16

	// TokenFile holds the secrets of a cluster, from which the certificate and the CAs are
	// derived. The other fields are then ignored.
	TokenFile string
}

// Certs is the TLS configuration of files that change while they are used: every
// handshake reads them. Size and time would not show each change: Nix, OSTree and cp -p
// keep them. Reading the files is less than a tenth of a handshake's work
// (BenchmarkHandshake). Files that do not fit together, as in the middle of a renewal,
// leave what was loaded before in use.
//
// As in etcd, a trusted CA file means that every client must show a
// certificate.
type Certs struct {
	files        TLSFiles
	log          *logrus.Entry
	hadIssuer    bool         // at the start, a trusted CA had signed the own certificate
	first        *certState   // at the start
	readsStarted atomic.Int64 // the number of the newest read of the files
	clients      sync.Map     // the []*x509.Certificate of each open *countedConn that has shown any

	mu       sync.Mutex   // guards what follows
	lastRead int64        // the number of the last read that has ended
	content  fileContents // what it has found, good or bad
	unusable error        // why content is not in use, if it is not
	current  *certState
	failed   error     // why the files are not in use as the last read has found them
	warned   string    // the text of failed that was logged last; empty if all was well since
	warnedAt time.Time // when it was
}

// fileContents holds the certificate, key, CA and CRL files, in that order.
type fileContents [4][]byte

// certState is the configuration from usable files.
type certState struct {
	config      *tls.Config
	authorities []*x509.Certificate
	issuers     []*x509.Certificate             // the authorities that have signed the own chain
	cert, ca    *expiry                         // ca is nil without a CA file
	parseErrors [3]error                        // of the files, what Go skips; see checkPEM
	verify      func(tls.ConnectionState) error // nil without a CA file
}

// reloadWarnInterval keeps one renewal from causing two warnings: first for a half-written
// file, then for a mismatched pair.
const reloadWarnInterval = time.Minute

// LoadCerts reads the files. What they say must hold together now; later
// changes are followed.
func LoadCerts(files TLSFiles, log *logrus.Entry) (*Certs, error) {
	if files.TokenFile == "" && (files.CertFile == "" || files.KeyFile == "") {
		return nil, ErrNoTLS
	}
	c := &Certs{files: files, log: log}
	var err error
	if c.content, err = c.readFiles(); err != nil {
		return nil, err
	}
	if c.current, err = c.load(c.content); err != nil {
		return nil, err
	}
	c.first, c.hadIssuer = c.current, len(c.current.issuers) > 0
	c.warnOfUsage()
	c.warnOfExpiry(time.Now())
	return c, nil
}

// readFiles returns what the files hold.
func (c *Certs) readFiles() (found fileContents, err error) {
	if c.files.TokenFile != "" {
		return c.readToken()
	}
	for i, name := range []string{c.files.CertFile, c.files.KeyFile, c.files.TrustedCAFile, c.files.CRLFile} {
		if name == "" {
			continue
		}
		if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && c.content[i] != nil {
			found[i] = c.content[i] // a pipe says it once
			continue
		}
		text, err := smallfile.Read(name, smallfile.MaxPEM)
		if errors.Is(err, fs.ErrPermission) {
			return found, fmt.Errorf("certificates: %w: let the user that keelson runs as (%d) read it", err, os.Getuid())
		} else if err != nil {
			return found, fmt.Errorf("certificates: %w", err)
		}
		found[i] = bytes.TrimPrefix(text, utf8BOM) // which would hide the first certificate
	}
	return found, nil
}

// load makes a configuration of what the files hold.
func (c *Certs) load(found fileContents) (*certState, error) {
	if c.files.TokenFile != "" {
		return c.loadToken(found[0])
	}
	pair, err := keyPair(c.files, found[0], found[1])
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		Certificates: []tls.Certificate{pair},
		NextProtos:   []string{"h2", "http/1.1"},
		MinVersion:   cmp.Or(c.files.MinVersion, tls.VersionTLS12),
		MaxVersion:   c.files.MaxVersion,
		CipherSuites: c.files.CipherSuites,

		SessionTicketsDisabled: true, // see config
	}
	l := &certState{config: config, cert: expiryOfChain(pair)}
	l.parseErrors[0] = checkPEM(c.files.CertFile, found[0])
	if c.files.TrustedCAFile == "" {
		return l, nil
	}
	if l.authorities, err = parseCAs(c.files.TrustedCAFile, found[2]); err != nil {
		return nil, err
	}
	l.issuers = issuersOf(pair, l.authorities)
	l.ca = l.decisiveCA(time.Now())
	config.ClientCAs = certPool(l.authorities)
	config.ClientAuth = tls.RequireAndVerifyClientCert
	revoked := revocations{}
	if c.files.CRLFile != "" {
		if revoked, err = parseRevocations(c.files.CRLFile, found[3]); err != nil {
			return nil, err
		}
	}
	l.verify = c.verifier(revoked)
	config.VerifyConnection = func(state tls.ConnectionState) error {
		return cmp.Or(c.verifyHostname(state), l.verify(state))
	}
	l.parseErrors[2] = checkPEM(c.files.TrustedCAFile, found[2])
	return l, nil
}

func (c *Certs) verifyHostname(state tls.ConnectionState) error {
	if len(c.files.AllowedHostnames) == 0 {
		return nil
	}
	if len(state.PeerCertificates) == 0 {
		return errors.New("the client sent no certificate")
	}
	for _, name := range c.files.AllowedHostnames {
		if state.PeerCertificates[0].VerifyHostname(name) == nil {
			return nil
		}
	}
	return fmt.Errorf("the client's certificate is not valid for any of %s", strings.Join(c.files.AllowedHostnames, ", "))
}

// Check reads the files, begins to use them, and logs their problems. The error says
// why the files are not in use as they are now.
func (c *Certs) Check() error {
	_, err := c.reload()
	return err
}

// newest returns the configuration of the files as they are now, or the last
// good one.
func (c *Certs) newest() *tls.Config {
	l, _ := c.reload()
	return l.config
}

// reload is Check, and also returns the configuration in use. Concurrent callers share a
// read that started after they did.
func (c *Certs) reload() (*certState, error) {
	begun := c.readsStarted.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastRead <= begun {
		c.lastRead = c.readsStarted.Add(1)
		c.reloadLocked()
		c.warnOfExpiry(time.Now())
	}
	return c.current, c.failed
}

// reloadLocked reads the files and applies them if they changed. The caller holds mu.
func (c *Certs) reloadLocked() {
	found, err := c.readFiles()
	if err == nil {
		if !slices.EqualFunc(found[:], c.content[:], bytes.Equal) {
			c.content = found
			c.apply(found)
		}
		err = c.unusable
	}
	c.failed = err
	switch {
	case err == nil:
		c.warned = ""
	case c.warned == "", c.warned != err.Error() && time.Since(c.warnedAt) > reloadWarnInterval:
		c.warned, c.warnedAt = err.Error(), time.Now()
		what := "certificate files"
		if c.files.TokenFile != "" {
			what = "tokens"
		}
		c.log.WithError(err).Warnf("the changed %s cannot be used; the previous ones stay in use", what)
	}
}

// apply starts using found if it is valid. A damaged file may be half written, so it is
// refused unless the one in use is damaged as well. The caller holds mu.
func (c *Certs) apply(found fileContents) {
	var fresh *certState
	if fresh, c.unusable = c.load(found); c.unusable != nil {
		return
	}
	for i, damage := range fresh.parseErrors {
		if damage != nil && c.current.parseErrors[i] == nil {
			c.unusable = damage
			return
		}
	}
	if c.files.Peers && c.files.TrustedCAFile != "" && c.current.suitsPeers() && !fresh.suitsPeers() {
		c.unusable = fmt.Errorf("%s: %w", c.files.CertFile, errPeerUsage) // open connections would hide it
		return
	}
	c.current = fresh
	if c.files.TokenFile != "" {
		c.log.WithField("tokens", len(fresh.authorities)).Info("the changed token file is now in use")
		return
	}
	c.log.WithFields(logrus.Fields{
		"cert-file": c.files.CertFile, "expires": fresh.cert.NotAfter.UTC().Format(time.RFC3339),
	}).Info("the changed certificate files are now in use")
	c.warnOfUsage()
}

// ValidFor reports whether clients that come by host, a name or an address, accept
// the certificate there.
func (c *Certs) ValidFor(host string) bool {
	return c.newest().Certificates[0].Leaf.VerifyHostname(host) == nil
}

// SharesCA reports whether a certificate may be trusted both by c and by other: a CA of one
// is a CA of the other, or has signed it.
func (c *Certs) SharesCA(other *Certs) bool {
	ours, _ := c.reload()
	theirs, _ := other.reload()
	for _, a := range ours.authorities {
		for _, b := range theirs.authorities {
			if bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) || a.CheckSignatureFrom(b) == nil || b.CheckSignatureFrom(a) == nil {
				return true
			}
		}
	}
	return false
}

// Client returns the configuration for connections to servers with such certificates. The
// client shows its own certificate. The server's must come from the trusted CA, or from one
// that the system trusts if no CA is set.
func (c *Certs) Client() *tls.Config {
	l, _ := c.reload()
	newest := l.config
	return &tls.Config{
		VerifyConnection:   l.verify,
		InsecureSkipVerify: c.files.Anyone || c.files.TokenFile != "", //nolint:gosec // --peer-auto-tls has no CA; with a token, l.verify checks

		Certificates: newest.Certificates,
		RootCAs:      newest.ClientCAs,
		MinVersion:   newest.MinVersion,
		MaxVersion:   newest.MaxVersion,
		CipherSuites: newest.CipherSuites,
	}
}

// ClientConfig is the configuration of a command that calls a server. It trusts the CA
// in files, or those of the system, and shows the certificate, if they name one, as it is
// when the server asks.
func ClientConfig(files TLSFiles) (*tls.Config, error) {
	c := &Certs{files: files}
	var err error
	if c.content, err = c.readFiles(); err != nil {
		return nil, err
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if files.TrustedCAFile != "" {
		trusted, err := parseCAs(files.TrustedCAFile, c.content[2])
		if err != nil {
			return nil, err
		}
		config.RootCAs = certPool(trusted)
	}
	if files.CertFile == "" && files.KeyFile == "" {
		return config, nil
	}
	if files.CertFile == "" || files.KeyFile == "" {
		return nil, errors.New("a certificate needs its key: name both files")
	}
	first, err := keyPair(files, c.content[0], c.content[1])
	if err != nil {
		return nil, err
	}
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if found, err := c.readFiles(); err == nil {
			if renewed, err := keyPair(files, found[0], found[1]); err == nil {
				return &renewed, nil
			}
		}
		return &first, nil
	}
	return config, nil
}

func certPool(authorities []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, authority := range authorities {
		pool.AddCert(authority)
	}
	return pool
}

// config is for one handshake; hello sees what the client offers.
func (c *Certs) config(hello func(*tls.ClientHelloInfo)) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Each handshake has its own ticket keys, so no later one could use a ticket.
		SessionTicketsDisabled: true,
		GetConfigForClient: func(info *tls.ClientHelloInfo) (*tls.Config, error) {
			hello(info)
			return c.newest(), nil
		},
	}
}
