package docs

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestAnotherPeerPort grows a server into a cluster on another port, and adds a node later, as docs/requirements.md says.
func TestAnotherPeerPort(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	cp1 := newServer(docspage.NewSite(t))
	cp1.Run("keelson token > /etc/keelson/token")
	nodes := []*docspage.Host{cp1, newNode(cp1, 2), newNode(cp1, 3)}
	for _, h := range nodes {
		h.Run("keelson join --new --yes 10.0.0.1:12380 10.0.0.2:12380 10.0.0.3:12380")
	}
	cp1.Until("keelson status | grep 'can lose 1 node'")
	cp4 := newNode(cp1, 4)
	cp4.Run("keelson join --yes 10.0.0.1:12380")
	cp1.Until("keelson member list | grep -c ' up .*:12380 ' | grep 4")
	hasNamespaces(append(nodes, cp4), "default")
}

// TestFIPSModes writes, saves a snapshot and restores it with the package's settings, in each of Go's FIPS modes.
func TestFIPSModes(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"on", "only"} {
		t.Run(mode, func(t *testing.T) {
			m := docspage.NewMachine(t, nil, "127.0.0.1", docspage.Addresses(t, 1)[0])
			installSettings(t, m)
			m.Setenv("GODEBUG", "fips140="+mode)
			server := m.Serve("keelson --config-file=/etc/keelson/keelson.yaml")
			m.Run(`curl --fail --unix-socket /run/keelson/keelson.sock http://localhost/v3/kv/put -d '{"key":"YQ==","value":"aGVsbG8="}'`)
			m.Run("keelson snapshot save saved.db --endpoints=unix:///run/keelson/keelson.sock")
			m.Run("keelson snapshot restore saved.db --data-dir=restored")
			m.Run("keelson get --raw a --from=restored | grep hello")
			testaid.Must(t, server.Stop())
		})
	}
}
