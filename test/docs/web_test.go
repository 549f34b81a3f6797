package docs

import (
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestWebPage starts the commands of docs/web.md. Package inspect tests what the page shows.
func TestWebPage(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "docs/web.md")
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/var/lib", "/run")
	m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/k.sock"))
	m.Serve("keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/k.sock")
	m.Run("etcdctl snapshot save backup.db")
	m.Setenv("LISTEN", "127.0.0.1:0") // the default port may be taken
	for _, command := range []string{"keelson web --from=backup.db", "keelson web"} {
		m.Says(m.Launch(page.Take(t, "Open the page", command)+` --listen="$LISTEN"`), "/?token=")
	}
}
