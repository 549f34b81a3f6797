package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// localServer returns the source if the user has named none: a server that needs no certificate, or else the
// datastore of this machine's control plane, whose certificates it then selects.
func (o *Flags) localServer(ctx context.Context) (string, error) {
	c := o.Access.Config
	plane, err := switchover.FindControlPlane(c.Host.Path(""))
	if c.CACert+c.Cert+c.Key == "" {
		c.CACert, c.Cert, c.Key = plane.CA, plane.Cert, plane.Key
	}
	if plane.Endpoint == "" && err == nil || cli.ServiceRuns(c.Host) || servesPlainText(ctx, c) {
		return cli.NearestServer(ctx, o.Access.Config, cli.DefaultServer, cli.PackagedServer(c.Host))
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
	settings = cmp.Or(settings, new(tls.Config)).Clone()
	settings.ServerName, _, _ = net.SplitHostPort(cli.DefaultAddress)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := dialing.Connect(ctx, c.Host, cli.DefaultAddress)
	if err != nil {
		return !errors.Is(err, syscall.ECONNREFUSED)
	}
	secure := tls.Client(conn, settings)
	defer secure.Close()
	err = secure.HandshakeContext(ctx)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	return err != nil && !unverified
}

// LocalKubeconfig returns the administrator's kubeconfig of this machine's control plane. It is empty if the user
// has named a source, which may belong to another cluster.
func (o *Flags) LocalKubeconfig() string {
	if o.namedSource() != "" {
		return ""
	}
	plane, _ := switchover.FindControlPlane(cli.HostOf(o.cmd.Context()).Path("")) // zero if this user may not read it
	return plane.Kubeconfig
}

// namedSource returns the first source that a flag or variable names, or "".
func (o *Flags) namedSource() string {
	from, endpoints := cli.LookupEnviron(o.environ, config.EnvPrefix+"FROM"), cli.LookupEnviron(o.environ, cli.EtcdctlPrefix+"ENDPOINTS")
	return cmp.Or(cmp.Or(o.From...), from, endpoints)
}

// adoptAPIFiles uses the keys and the audit log of this machine's kube-apiserver, unless the source may belong
// to another cluster. The user has not asked for them, so the command continues if they are unusable.
func (o *Flags) adoptAPIFiles() {
	if named := o.namedSource(); named != "" && cli.ServerLocation(named).Address != cli.PackagedServer(cli.HostOf(o.cmd.Context())) {
		return
	}
	report := func(what, name string, err error) {
		if err != nil {
			cli.Warnf(o.cmd, "cannot use kube-apiserver's %s %s: %s", what, escape(name), escape(err.Error()))
		} else {
			cli.Notef(o.cmd, "using kube-apiserver's %s %s", what, escape(name))
		}
	}
	files, f := switchover.FindAPIFiles(""), o.cmd.Flags()
	if files.Encryption != "" && !f.Changed("encryption-provider-config") {
		text, err := os.ReadFile(files.Encryption)
		if err == nil {
			_, err = object.ReadKeys(text)
		}
		if err == nil {
			err = f.Set("encryption-provider-config", files.Encryption) // a printed command may name backups, and needs it then
		}
		report("encryption configuration", files.Encryption, err)
	}
	by, _ := f.GetStringSlice("by")             // empty without such a flag
	selectsUnknown := writers.Names(by).Match() // it stands for deletions, which the log would give to their users
	if files.AuditLog != "" && !selectsUnknown && f.Lookup(AuditFlag) != nil && !f.Changed(AuditFlag) {
		log, err := audit.Open([]string{files.AuditLog}, o.warnOnce)
		if err == nil {
			o.audit = log
		}
		report("audit log", files.AuditLog, err)
	}
}

func (o *Flags) warnOnce(text string) { o.once(cli.Warnf, escape(text)) }
