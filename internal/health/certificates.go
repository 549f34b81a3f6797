package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

const renewOwn = "Replace its file; keelson reads the new one without a restart. " +
	"If --auto-tls or --peer-auto-tls made it, move it out of <data-dir>/fixtures and restart."

// renewals has the advice for the other certificates, by use.
var renewals = map[string]string{
	driver.DatabaseCertificate:       "Renew the certificate of the database server. If its CA changes, first add the new one to the CA file in the database's URL.",
	driver.DatabaseCA:                "Add the database's new CA to the CA file in its URL, and then switch the database to that CA. keelson reads the file without a restart.",
	driver.DatabaseClientCertificate: "Replace the client certificate that the database's URL names. keelson reads it without a restart.",
}

func (r *Report) judgeExpiry(n *Node) {
	for _, use := range slices.Sorted(maps.Keys(n.Certificates)) {
		if left := n.Certificates[use].Sub(r.Time); left < certificateNotice {
			r.add(CodeCertificate, n, fmt.Sprintf("The %s certificate of %s %s.", use, n.Label(), expiry(left)), cmp.Or(renewals[use], renewOwn))
		}
	}
}

// judgeClients only warns, since the client may have a new certificate for its next connection.
func (r *Report) judgeClients(n *Node) {
	if c := n.ExpiringClient; c != nil {
		r.warn(CodeClientCertificate, n, fmt.Sprintf("the certificate of the client %q %s.", c.Subject, expiry(c.Expires.Sub(r.Time))),
			"Renew it, and restart that client. kubeadm does not renew it for you: see docs/kubernetes/kubeadm.md.")
	}
	if c := n.RefusedClient; c != nil {
		r.warn(CodeClientRefused, n, fmt.Sprintf("the client %q will be refused when it reconnects: %s.", c.Subject, c.Refusal),
			"Give it a new certificate, and restart it. If you have replaced its CA, keep the old one in --trusted-ca-file until then.")
	}
}

func (r *Report) judgeLockout(n *Node) {
	if n.LockedOut {
		r.add(CodeLockedOut, n, n.Label()+" refuses a kube-apiserver that has no user or lacks rights, so its Kubernetes API is down.",
			"If that server has lost the setting --client-cert-auth, set it again, and restart the server. "+
				"Otherwise run etcdctl auth disable as the user root. kube-apiserver cannot send a password, so it needs a client certificate "+
				"before authentication is turned on: see docs/auth.md.")
	}
	if n.LockoutRisk != "" {
		r.warn(CodeLockoutRisk, n, "with authentication on, "+n.LockoutRisk+".",
			"Fix that before you run etcdctl auth enable: see docs/auth.md.")
	}
}

// addLogin reports a database that would refuse the next connection.
func addLogin(ctx context.Context, r *Report, self *Node, roster driver.Roster) {
	ctx, cancel := share(ctx, 0.5)
	defer cancel()
	if err := roster.CheckCertificates(ctx); err != nil {
		cause := strings.Join(strings.Fields(err.Error()), " ") // pgx uses a line for each attempt
		r.add(CodeDatabaseLogin, self, self.Label()+" will lose the database when it reconnects: "+cause+".",
			"Update the CA, certificate or password file that the database's URL names. keelson reads it without a restart.")
	}
}
