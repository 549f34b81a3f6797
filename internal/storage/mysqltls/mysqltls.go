// Package mysqltls has the rule that a MySQL server on another machine is reached with TLS, unless its URL says otherwise.
// keelson's own data and kine's table both follow it.
package mysqltls

import (
	"crypto/tls"
	"errors"
	"net"

	"github.com/go-sql-driver/mysql"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// IsRemote reports whether host:port may be on another machine.
func IsRemote(address string) bool {
	host, _, _ := net.SplitHostPort(address) // anything else is not known to be local
	return !endpoint.IsLoopback(host)
}

// Require applies the rule to a URL in the notation of Go's driver. Without a CA, nothing can verify the server.
func Require(c *mysql.Config) {
	if c.TLS == nil && c.TLSConfig == "" && c.Net != "unix" && IsRemote(c.Addr) {
		c.TLS = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // as ssl-mode=REQUIRED
	}
}

// Explain adds the remedy if err says that a server offers no TLS.
func Explain(err error) error {
	if !errors.Is(err, mysql.ErrNoTLS) {
		return err
	}
	return advice.Hint(err, hints.PlaintextDatabase, "tls=false")
}
