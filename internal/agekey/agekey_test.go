package agekey

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestSSHKeyIsNamed(t *testing.T) {
	const key = "ssh-ed25519 AAAA user@example.com"
	file := filepath.Join(t.TempDir(), "id.pub")
	if err := os.WriteFile(file, []byte("# comment\n"+key), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{key, file} {
		if _, err := Load(value, ""); !errors.Is(err, errSSH) {
			t.Errorf("%s: %v", value, err)
		}
	}
}
