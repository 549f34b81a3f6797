package takeover

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestForeignLocks: a kine that takes other locks could keep writing, so its file is left alone.
func TestForeignLocks(t *testing.T) {
	s := subject{t, "sqlite://file:" + filepath.Join(t.TempDir(), "state.db")}
	testaid.Must(t, s.handBack(Export{Source: keys{"kine"}}))
	for _, params := range []string{"?vfs=unix-dotfile", "?_journal=WAL&vfs=unix-none", "?nolock=1"} {
		foreign := subject{t, s.url + params}
		err := foreign.with(func(e Endpoint) error {
			_, _, err := e.Take(t.Context(), logrus.NewEntry(logrus.New()), nil)
			return err
		})
		if !errors.Is(err, ErrRefused) {
			t.Fatalf("takeover with %s: got %v, want a refusal", params, err)
		}
		if err := foreign.handBack(Export{Source: keys{"other"}, Force: true}); !errors.Is(err, ErrRefused) {
			t.Fatalf("export with %s: got %v, want a refusal", params, err)
		}
	}
	subject{t, s.url + "?vfs=unix-excl&nolock=0"}.keelsonHas("kine")
	subject{t, s.url + "?nolock=1"}.keelsonHas("kine") // kine is locked out by now
}
