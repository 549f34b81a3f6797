package service

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// otherMount takes only files of its own directory. Under systemd, each writable directory is a mount.
type otherMount struct{ objstore.Directory }

func (m otherMount) Keep(ctx context.Context, path, name string) error {
	if !strings.HasPrefix(path, m.String()+"/") {
		return syscall.EXDEV
	}
	return m.Directory.Keep(ctx, path, name)
}

func TestMarkerBesideEncryptedSnapshots(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	keys, err := agekey.Load(identity.Recipient().String(), "")
	testaid.Must(t, err)
	dir, marker := t.TempDir(), filepath.Join(t.TempDir(), "marker")
	testaid.Must(t, os.WriteFile(marker, []byte("text"), 0o600))
	place := encryptingPlace{Place: otherMount{objstore.Directory(dir)}, keys: keys, dir: dir, encrypted: map[string]bool{}}
	testaid.Must(t, place.Keep(t.Context(), marker, "kept"))
	if text, err := os.ReadFile(filepath.Join(dir, "kept")); string(text) != "text" {
		t.Errorf("the marker has %q: %v", text, err)
	}
}
