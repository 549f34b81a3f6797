package takeover

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestExportWithoutTakeover: after keelson import, the newer data is elsewhere, so an export needs a source.
func TestExportWithoutTakeover(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"sqlite":   func(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "state.db") },
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t, "fsync=off").URL("kine") },
	} {
		t.Run(name, func(t *testing.T) {
			s := subject{t, url(t)}
			testaid.Must(t, s.handBack(Export{Source: keys{"old"}}))
			for _, force := range []bool{false, true} {
				if err := s.handBack(Export{Force: force}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "--from") {
					t.Errorf("force %t: %v", force, err)
				}
			}
			s.kineHas("old", false)
			testaid.Must(t, s.handBack(Export{Source: keys{"old", "new"}, Force: true}))
			s.kineHas("old new", false)

			s.take()
			for range 2 { // after a takeover, an export can be repeated
				testaid.Must(t, s.handBack(Export{}))
			}
		})
	}
}

// TestKeyTooLongForIndex: kine could not start on such a key, because it could not create its indexes.
func TestKeyTooLongForIndex(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	for _, dryRun := range []bool{true, false} {
		err := s.handBack(Export{Source: keys{strings.Repeat("x", postgresMaxKey+1)}, DryRun: dryRun})
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "delete the key first") {
			t.Errorf("dry run %t: %v", dryRun, err)
		}
	}
}
