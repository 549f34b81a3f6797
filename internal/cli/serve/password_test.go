package serve_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestMistakenURLs: a URL with a mistake in or around its password is refused wherever a
// URL can be given, and no part of the password is shown.
func TestMistakenURLs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "none.db")
	for _, url := range []string{
		"postgres://u:geh/eim@127.0.0.1:1/k", "postgres://u:5/geheim@127.0.0.1:1/k", "postgres://u:geh@eim@127.0.0.1:1/k", "postgres://u:geh%zzeim@127.0.0.1:1/k",
		"postgres:/u:geheim@127.0.0.1/k", "postgress://u:5/geheim@127.0.0.1/k", "u:geh/eim@127.0.0.1/k", `"postgres://u:geheim@127.0.0.1:1/k"`,
	} {
		datastore := []string{"KEELSON_DATASTORE=" + url}
		for _, tt := range []struct {
			environ []string
			args    []string
		}{
			{nil, []string{"--datastore=" + url}},
			{datastore, nil},
			{nil, []string{"--data-dir=" + url, "--datastore=" + url}},
			{datastore, []string{"check"}},
			{datastore, []string{"snapshot", "save", "--offline", file}},
			{datastore, []string{"snapshot", "restore", file}},
			{nil, []string{"snapshot", "status", url}},
			{nil, []string{"import", "--dry-run", "--from=" + url}},
			{nil, []string{"import", "--dry-run", "--from=kine:" + url}},
			{[]string{"KEELSON_FROM=" + url}, []string{"import", "--dry-run"}},
			{nil, []string{"export", "--from=" + url, "--to=" + file}},
			{nil, []string{"verify", url, url}},
		} {
			out, errs, code := clitest.Run(t, tt.environ, tt.args...)
			// kine accepts an @ in the password.
			refused := code == clitest.ExitUsage || strings.Contains(errs, "URL of kine") || strings.Contains(errs, "PostgreSQL of kine: failed to connect")
			if !refused || strings.Contains(out+errs, "geh") || strings.Contains(out+errs, "eim") {
				t.Errorf("%q %q: exit code %d, %s%s", tt.environ, tt.args, code, out, errs)
			}
		}
	}
}
