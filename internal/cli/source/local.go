package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// localServer returns the source if the user has named none: a server that needs no certificate, or else the
// datastore of this machine's control plane, whose certificates it then selects.
func (o *Flags) localServer(ctx context.Context) (string, error) {
	c := o.Access.Config
	plane, err := switchover.FindControlPlane("")
	if c.CACert+c.Cert+c.Key == "" {
		c.CACert, c.Cert, c.Key = plane.CA, plane.Cert, plane.Key
	}
	if plane.Endpoint == "" && err == nil || cli.ServiceRuns() || servesPlainText(ctx, c) {
		return cli.NearestServer(ctx, o.Access.Config, cli.DefaultServer, cli.PackagedServer), nil
	}
	if err != nil {
		return "", fmt.Errorf("to read this machine's cluster, run the command with sudo, or name a source with --from: %w", err)
	}
	o.Access.Config = c
	o.once(cli.Notef, "reading the datastore of this machine's cluster at "+plane.Endpoint)
	return plane.Endpoint, nil
}

// servesPlainText reports whether the default server listens without TLS. With the certificates in c, etcd logs no rejection.
func servesPlainText(ctx context.Context, c remote.Config) bool {
	settings, _ := c.TLS() // connecting reports the error
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 5 * time.Second}, Config: settings}
	conn, err := dialer.DialContext(ctx, "tcp", cli.DefaultAddress)
	if err == nil {
		_ = conn.Close()
		return false
	}
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	return !unverified && !errors.Is(err, syscall.ECONNREFUSED)
}

// LocalKubeconfig returns the administrator's kubeconfig of this machine's control plane. It is empty if the user
// has named a source, which may belong to another cluster.
func (o *Flags) LocalKubeconfig() string {
	if len(o.From) > 0 || cli.LookupEnviron(o.environ, config.EnvPrefix+"FROM")+cli.LookupEnviron(o.environ, cli.EtcdctlPrefix+"ENDPOINTS") != "" {
		return ""
	}
	plane, _ := switchover.FindControlPlane("") // zero if this user may not read it
	return plane.Kubeconfig
}
