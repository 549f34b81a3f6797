package smallfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for content, want := range map[string]string{
		"a b": "a b", "a b\n": "a b", "a b\r\n\r\n": "a b", "a b\n \n\t": "a b", "\ufeffa b\n": "a b", " a b \n": " a b ",
		"\xff\xfea\x00 \x00b\x00\r\x00\n\x00": "a b", "a\nb\n": "a\nb", "\xe4\n": "\xe4", "\n": "", "": "",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadSecret(path); got != want || err != nil {
			t.Errorf("%q is read as %q, %v; want %q", content, got, err, want)
		}
	}
}
