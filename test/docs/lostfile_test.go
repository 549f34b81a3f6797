package docs

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestLostDatabaseAdvice follows the advice for a database that cannot be put back.
func TestLostDatabaseAdvice(t *testing.T) {
	t.Parallel()
	m := newAdvised(t)
	const single = "keelson --data-dir=/var/lib/keelson" + onSocket
	server := m.Serve(single)
	m.Run("etcdctl put a 1 && keelson snapshot save saved.db")
	testaid.Must(t, server.Stop())
	m.Run("rm /var/lib/keelson/keelson.db")
	advice(t, m, single, "move everything in /var/lib/keelson aside; then restore a backup")
	m.Run("mkdir aside && mv /var/lib/keelson/* aside && keelson snapshot restore saved.db --data-dir=/var/lib/keelson")
	m.Serve(single)
	hasKeys(t, m, "a")
}
