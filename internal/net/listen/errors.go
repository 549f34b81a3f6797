package listen

import "errors"

var (
	// ErrInUse: another process listens there.
	ErrInUse = errors.New("the address is in use")

	// ErrNoAddress: it may get the address yet.
	ErrNoAddress = errors.New("this machine does not have that address")

	// ErrHandshake: one side refuses the other's certificate, or does not speak
	// TLS.
	ErrHandshake = errors.New("TLS handshake failed")

	// ErrNoTLS: an https or unixs URL without a certificate.
	ErrNoTLS = errors.New("this URL needs a certificate: set --cert-file and --key-file")
)
