package agekey

import (
	"crypto/fips140"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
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

func TestTooManyKeysAreRefused(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Load(strings.Repeat(id.Recipient().String()+",", maxRecipients+1), ""); err == nil {
		t.Error("accepted keys whose backups cannot be decrypted")
	}
}

func TestFIPSIsNamed(t *testing.T) {
	if !fips140.Enforced() {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFIPSIsNamed$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	if _, err := Load("age1pq1", ""); err == nil || !strings.Contains(err.Error(), fipsAdvice) {
		t.Error(err)
	}
	keys, err := Load("", os.DevNull)
	if err == nil {
		err = keys.Decrypt(io.Discard, strings.NewReader(Magic))
	}
	if !errors.Is(err, ErrNoKey) || !strings.Contains(err.Error(), "fips140") {
		t.Error(err)
	}
}

func TestPastedKeys(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	save := func(text string) string {
		file := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, form := range []string{"KEY  \n", "\t KEY", "KEY\r\n \r\n", "\ufeffKEY", "KEY\u00a0", "KEY \n\ufeff # another file\r\nKEY"} {
		public := strings.ReplaceAll(form, "KEY", id.Recipient().String())
		private := save(strings.ReplaceAll(form, "KEY", id.String()))
		for _, encryptTo := range []string{public, save(public)} {
			if keys, err := Load(encryptTo, private); err != nil || !keys.CanDecrypt() {
				t.Errorf("%q: %v", form, err)
			}
		}
	}
}
