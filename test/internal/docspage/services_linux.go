package docspage

import (
	"strings"
)

// StartKubernetes runs a real kube-apiserver on the host's keelson, with the unit of docs/kubernetes/systemd.md.
// kubectl then works on the host. A host that has /etc/kubernetes keeps its keys.
func (h *Host) StartKubernetes() {
	h.t.Helper()
	h.Run(`version=--kubernetes-version=$(kubeadm version --output=short)
		kubeadm init phase certs all $version
		kubeadm init phase kubeconfig super-admin $version
		install -D /etc/kubernetes/super-admin.conf .kube/config`)
	h.ConnectKubernetes(h.datastoreFlags())
}

const socketFlag = "--etcd-servers=unix:///run/keelson/keelson.sock"

// ConnectKubernetes restarts kube-apiserver with other flags for its datastore.
func (h *Host) ConnectKubernetes(flags string) {
	h.t.Helper()
	blocks, _ := parse(Read(h.t, "docs/kubernetes/systemd.md"))
	for _, b := range blocks {
		if b.Language == "ini" {
			here := strings.NewReplacer("/usr/local/bin", "/usr/bin", socketFlag, strings.Join(strings.Fields(flags), " "))
			h.Write("/etc/systemd/system/kube-apiserver.service", here.Replace(b.Text))
		}
	}
	h.Run("systemctl daemon-reload")
	h.RestartKubernetes()
}

// RestartKubernetes starts kube-apiserver, and waits until it serves.
func (h *Host) RestartKubernetes() {
	h.t.Helper()
	h.StopKubernetes()
	h.Run("systemctl start kube-apiserver")
	h.Until("kubectl get --raw /readyz && kubectl get namespace default")
}

// StopKubernetes stops kube-apiserver.
func (h *Host) StopKubernetes() {
	h.t.Helper()
	h.Run("systemctl stop kube-apiserver")
}

const databaseAddress = "10.0.0.50"

// StartPostgres boots db.example.com, which has a certificate from the site's CA. The role administrator may
// create roles and databases, and needs no password. Other roles do.
func (s *Site) StartPostgres() *Host {
	s.t.Helper()
	h := s.Host("db", databaseAddress)
	s.CA.Issue(h.Path("/root/server.crt"), h.Path("/root/server.key"), false, "db.example.com")
	h.Run(`bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1) data=/var/lib/postgres
		useradd --system postgres
		install -d -o postgres $data
		runuser -u postgres -- $bin/initdb --no-sync --no-instructions --auth=trust $data
		install -o postgres -m 600 server.crt server.key $data
		printf 'hostssl all %s\n' 'administrator all trust' 'all all scram-sha-256' >>$data/pg_hba.conf
		systemd-run --property=User=postgres $bin/postgres -D $data -h ` + databaseAddress + ` -k /tmp -l`)
	h.Until("psql --host=/tmp --username=postgres --command='CREATE ROLE administrator LOGIN CREATEROLE CREATEDB'")
	return h
}
