package docs

import (
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

const etcdctlOnSocket = "etcdctl --endpoints=unix:///run/keelson/keelson.sock "

// withBackup gives a host the key and the location of docs/backup.md.
func withBackup(h *docspage.Host) *docspage.Host {
	h.Write("/etc/keelson/s3.env", "AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret\nAWS_ENDPOINT_URL_S3=https://s3.example.com\n")
	h.Set("continuous-backup: s3://backups/prod")
	return h
}

// newServer returns a running single server with a backup and a namespace.
func newServer(site *docspage.Site) *docspage.Host {
	h := withBackup(site.Host("cp1", "10.0.0.1"))
	h.StartFirst()
	createNamespace(h, "default")
	return h
}

// newNode returns the machine cpN at 10.0.0.N with the token and the keys of a member.
func newNode(member *docspage.Host, n int) *docspage.Host {
	h := member.Host(fmt.Sprint("cp", n), fmt.Sprint("10.0.0.", n))
	member.Run("scp -p /etc/keelson/token " + h.Name + ":/etc/keelson/")
	copyKeys(member, h)
	return h
}

// copyKeys copies those of the backups. As with the real scp, the copies belong to root.
func copyKeys(member, to *docspage.Host) {
	member.Run("scp -p /etc/keelson/s3.env " + to.Name + ":/etc/keelson/")
	if member.AllOptions {
		member.Run("scp -p /etc/keelson/backup.* " + to.Name + ":/etc/keelson/")
		to.Run("chown root: /etc/keelson/backup.*")
	}
}

// keepsOptions checks that a procedure has left authentication on, and the backups encrypted.
func keepsOptions(hosts ...*docspage.Host) {
	for _, h := range hosts {
		if h.AllOptions {
			h.Until("etcdctl auth status | grep true")
			h.Run("! journalctl -u keelson | grep 'cannot be written'")
			h.Run("test $(keelson --print-config | grep -cE '^(backup-encrypt-to|backup-identity-file|history-retention): ') = 3")
			h.Until("keelson snapshot status s3://backups/prod >status && grep -w true status && ! grep -wE 'false|partly' status")
		}
	}
}

// newCluster returns three healthy nodes with a backup, and the namespaces default and grown.
func newCluster(t *testing.T) []*docspage.Host { return newClusterAt(docspage.NewSite(t)) }

func newClusterAt(site *docspage.Site) []*docspage.Host {
	cp1 := newServer(site)
	cp1.Run("keelson token > /etc/keelson/token")
	nodes := []*docspage.Host{cp1, newNode(cp1, 2), newNode(cp1, 3)}
	for _, h := range nodes {
		h.Run("keelson join --new --yes 10.0.0.1 10.0.0.2 10.0.0.3")
	}
	createNamespace(cp1, "grown")
	awaitBackup(cp1, "grown")
	cp1.Until("keelson status | grep 'can lose 1 node'")
	return nodes
}

// createNamespace writes a namespace in kube-apiserver's place.
func createNamespace(h *docspage.Host, name string) {
	h.Until(h.Etcdctl() + fmt.Sprintf(`put /registry/namespaces/%s `+
		`'{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"%[1]s","creationTimestamp":"2026-01-02T03:04:05Z"}}'`, name))
}

// awaitBackup waits until the continuous backup has a namespace.
func awaitBackup(h *docspage.Host, name string) {
	get := "keelson get --from=s3://backups/prod namespace/" + name
	if h.AllOptions {
		get += " --backup-identity-file=/etc/keelson/backup.key"
	}
	h.Until(get)
}

// hasNamespaces checks that each host serves the namespaces.
func hasNamespaces(hosts []*docspage.Host, names ...string) {
	for _, h := range hosts {
		for _, name := range names {
			h.Until("keelson get namespace/" + name)
		}
	}
}

// onAll follows a step on each host.
func onAll(hosts []*docspage.Host, step docspage.Block) {
	for _, h := range hosts {
		h.Do(step)
	}
}
