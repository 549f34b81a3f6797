package listen

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// The alerts of RFC 8446, 6, by which one side lets the other know why it
// refuses a certificate. What crypto/tls has no alert for is a bad certificate.
const (
	alertBadCertificate     tls.AlertError = 42
	alertCertificateExpired tls.AlertError = 45
	alertUnknownAuthority   tls.AlertError = 48
	alertNoCertificate      tls.AlertError = 116
)

// explain turns err, of a failed handshake, into an ErrHandshake that says what to do.
// It returns err itself if that is not about certificates or TLS. dialled says that
// this side made the connection.
func (c *Certs) explain(err error, dialled bool) error {
	problem := cmp.Or(c.tokenRejection(err), c.localRejection(err, dialled), c.remoteRejection(err, dialled))
	if problem == "" {
		return err
	}
	// The message omits err, which may include the time, so that a caller can log each problem once.
	return advice.Tag(fmt.Errorf("%w: %s", ErrHandshake, problem), err)
}

// localRejection explains why this side rejected the other.
func (c *Certs) localRejection(err error, dialled bool) string {
	var (
		noTLS     tls.RecordHeaderError
		authority x509.UnknownAuthorityError
		name      x509.HostnameError
		invalid   x509.CertificateInvalidError
		trusted   = c.files.TrustedCAFile
		usage     = "clientAuth"
	)
	if dialled {
		usage = "serverAuth"
	}
	if trusted == "" {
		trusted = "the system's trusted CAs"
	}
	switch {
	case errors.As(err, &noTLS):
		return "the other side does not use TLS: the URL must begin with https:// on both sides, or with http:// on both"
	case strings.HasSuffix(err.Error(), "client didn't provide a certificate"):
		return fmt.Sprintf("the other side sent no certificate: give it one signed by a CA in %s", trusted)
	case errors.As(err, &authority):
		return fmt.Sprintf("the other side's certificate is not signed by a CA in %s: give it one that is, or add its CA to the file", trusted)
	case errors.As(err, &name):
		return fmt.Sprintf("the other side's certificate is not valid for %s: add that to its subjectAltName, or use a name that the certificate has", name.Host)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("the other side's certificate is valid only from %s to %s: renew it, or correct the clock", invalid.Cert.NotBefore.Format(time.RFC3339), invalid.Cert.NotAfter.Format(time.RFC3339))
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return fmt.Sprintf("the other side's certificate lacks the extended key usage %s: issue one that has it; cluster nodes need serverAuth and clientAuth", usage)
	}
	return ""
}

// remoteRejection explains why the other side rejected this one, if its alert shows that.
func (c *Certs) remoteRejection(err error, dialled bool) string {
	remote, ok := errors.AsType[*net.OpError](err)
	if !ok || remote.Op != "remote error" {
		return ""
	}
	usage, name := x509.ExtKeyUsageServerAuth, "serverAuth"
	if dialled {
		usage, name = x509.ExtKeyUsageClientAuth, "clientAuth"
	}
	alert, own := remote.Err.Error(), c.files.CertFile // the type is crypto/tls's own
	switch {
	case alert == alertNoCertificate.Error() && own == "":
		return "the other side requires a certificate, and this side has none"
	case alert == alertNoCertificate.Error(): // TLS does not send one of a CA that the other side has not named
		return fmt.Sprintf("the other side requires a certificate of a CA that it trusts, and this side's, %s, is of another one", own)
	case alert == alertUnknownAuthority.Error():
		return fmt.Sprintf("the other side does not trust the CA of this side's certificate, %s: use a certificate of a CA that it trusts, or add this CA there", own)
	case alert == alertCertificateExpired.Error():
		return fmt.Sprintf("the other side refuses this side's certificate, %s, as expired or not valid yet: renew it, or correct the clock there", own)
	case alert == alertBadCertificate.Error() && !allowsUsage(c.newest().Certificates[0].Leaf, usage):
		return fmt.Sprintf("the other side refuses this side's certificate, %s, which lacks the extended key usage %s: cluster nodes need serverAuth and clientAuth", own, name)
	case alert == alertBadCertificate.Error():
		return fmt.Sprintf("the other side refuses this side's certificate, %s: its log says why (%v)", own, remote)
	}
	return ""
}
