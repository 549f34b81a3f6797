package memberfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedFormat pins format 1, as release b2bc661c writes it. A founder's record must survive an upgrade and a rollback.
func TestReleasedFormat(t *testing.T) {
	const stored = `{"holder":{"host":"a","machine":"1845c1a8dcab0998","adapters":["32a800c2a40b034e"],"server":"a","place":"/data"},` +
		`"peerURLs":["https://b:2380"],"founder":true}`
	from, to := t.TempDir(), t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(from, "seat"), []byte(stored), 0o600))
	testaid.Must(t, Load(from).save(to))
	if again, err := os.ReadFile(filepath.Join(to, "seat")); string(again) != stored {
		t.Errorf("the seat has lost a field: %v\n%s", err, again)
	}
}
