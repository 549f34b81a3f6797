package testaid

import (
	"os"
	"path/filepath"
	"testing"
)

// WriteFiles writes texts by their paths below dir, and creates the directories on the way.
func WriteFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
}
