package docspage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const tlsEndpoint = "https://127.0.0.1:2379"

// RunTwice runs a procedure on a site with the package's settings, and on one with AllOptions.
func RunTwice(t *testing.T, procedure func(*testing.T, *Site)) {
	for name, allOptions := range map[string]bool{"defaults": false, "options": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			site := NewSite(t)
			site.AllOptions = allOptions
			procedure(t, site)
		})
	}
}

// serveTLS gives a new host what docs/tls.md and docs/auth.md give each machine. No node can take these over from another.
func (h *Host) serveTLS() {
	dir := h.t.TempDir()
	for name, addresses := range map[string][]string{"server": {"127.0.0.1"}, "root": nil, "kube-apiserver": nil} {
		h.CA.Issue(filepath.Join(dir, name), filepath.Join(dir, name+".key"), false, addresses...) // the file's name is the common name
		for from, to := range map[string]string{name: name + ".crt", name + ".key": name + ".key"} {
			text, err := os.ReadFile(filepath.Join(dir, from))
			check(h.t, err)
			h.Write("/etc/pki/"+to, string(text))
		}
	}
	h.Run(`cp /etc/ssl/certs/ca-certificates.crt /etc/pki/ca.crt
		install -o keelson -g keelson -m 600 /etc/pki/ca.crt /etc/pki/server.* /etc/keelson/`)
	h.Set("listen-client-urls: unix:///run/keelson/keelson.sock," + tlsEndpoint + "\nclient-cert-auth: true\n" +
		"cert-file: /etc/keelson/server.crt\nkey-file: /etc/keelson/server.key\ntrusted-ca-file: /etc/keelson/ca.crt")
}

// profile returns the variables of root's shells.
func (s *Site) profile() []string {
	if !s.AllOptions {
		return nil
	}
	return strings.Fields("ETCDCTL_ENDPOINTS=" + tlsEndpoint +
		" ETCDCTL_CACERT=/etc/pki/ca.crt ETCDCTL_CERT=/etc/pki/root.crt ETCDCTL_KEY=/etc/pki/root.key")
}

// Etcdctl returns the command that reaches a host's own server, with a trailing space.
func (s *Site) Etcdctl() string {
	if s.AllOptions {
		return "etcdctl "
	}
	return "etcdctl --endpoints=unix:///run/keelson/keelson.sock "
}

// datastoreFlags returns those of kube-apiserver.
func (s *Site) datastoreFlags() string {
	if !s.AllOptions {
		return socketFlag
	}
	return "--etcd-servers=" + tlsEndpoint +
		" --etcd-cafile=/etc/pki/ca.crt --etcd-certfile=/etc/pki/kube-apiserver.crt --etcd-keyfile=/etc/pki/kube-apiserver.key"
}

// StartFirst starts the site's first server. With AllOptions, it gets encrypted backups, lazy sync and users.
// The package's settings already have the history.
func (h *Host) StartFirst() {
	h.t.Helper()
	if !h.AllOptions {
		h.Run("systemctl enable --now keelson")
		return
	}
	h.Run(Command(h.t, "docs/encryption.md", "Encrypt the backups", "age-keygen -o"))
	h.Run(Command(h.t, "docs/encryption.md", "Encrypt the backups", "age-keygen -y"))
	h.Run(Command(h.t, "docs/encryption.md", "Encrypt the backups", "chown"))
	h.Set("backup-encrypt-to: /etc/keelson/backup.pub\nbackup-identity-file: /etc/keelson/backup.key\nlazy-sync: 1m")
	h.Run(`systemctl enable --now keelson
		for name in root kube-apiserver; do etcdctl user add $name --no-password; etcdctl user grant-role $name root; done
		etcdctl auth enable`)
}
