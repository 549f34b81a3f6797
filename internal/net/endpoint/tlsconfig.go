package endpoint

// TLSConfig is how https and unixs URLs are secured. The files are read again when
// they change.
type TLSConfig struct {
	CertFile         string   // --cert-file
	KeyFile          string   // --key-file
	TrustedCAFile    string   // --trusted-ca-file: clients must show a certificate of it
	ClientCertAuth   bool     // --client-cert-auth
	AllowedHostnames []string // --client-cert-allowed-hostname
	MinVersion       string   // --tls-min-version: TLS1.2 or TLS1.3
	MaxVersion       string   // --tls-max-version
	CipherSuites     []string // --cipher-suites: names as in crypto/tls
	CRLFile          string   // --client-crl-file: revoked certificates
	AllowedCNs       []string // --peer-cert-allowed-cn
	Auto             bool     // --auto-tls: make a certificate if CertFile is empty
}
