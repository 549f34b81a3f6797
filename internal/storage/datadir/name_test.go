package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
)

// TestDamagedName follows the advice, after which the old backups still belong to the data.
func TestDamagedName(t *testing.T) {
	n := &name{dir: t.TempDir()}
	id, err := n.get(false)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(n.dir, layout.BackupID)
	if err := os.WriteFile(path, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := n.get(false); err == nil || !strings.Contains(err.Error(), "write the id from the names of this server's backups") {
		t.Fatalf("with a damaged file: %v", err)
	}
	if err := os.WriteFile(path, []byte(id+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := n.get(false); err != nil || got != id {
		t.Errorf("the id is %q, %v, want %q", got, err, id)
	}
}
