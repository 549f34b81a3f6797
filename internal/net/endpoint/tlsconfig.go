package endpoint

// TLSConfig has the fields of embed.TLS, which describes them.
type TLSConfig struct {
	CertFile         string
	KeyFile          string
	TrustedCAFile    string
	ClientCertAuth   bool
	AllowedHostnames []string
	MinVersion       string
	MaxVersion       string
	CipherSuites     []string
	CRLFile          string
	AllowedCNs       []string
	Auto             bool
}
