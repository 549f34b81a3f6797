package takeover

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func (s subject) stateOf(src snapshot.Source, err error) mvcc.State {
	s.t.Helper()
	testaid.Must(s.t, err)
	defer func() { testaid.Must(s.t, src.Close()) }()
	return src.State()
}

func (s subject) kineState() mvcc.State {
	return s.stateOf(kine.OpenURL(s.t.Context(), s.url, kine.Options{WhileRunning: true}))
}

func (s subject) keelsonState() mvcc.State {
	return s.stateOf(s.take().Source(s.t.Context(), driver.SourceOptions{Logger: quiet}))
}

// TestReplacedRevisions: a watcher of replaced data resumes at the next revision, which must be compacted.
func TestReplacedRevisions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"sqlite":   func(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "state.db") },
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t, "fsync=off").URL("kine") },
		"mysql":    func(t *testing.T) string { return "mysql://" + mytest.ForTest(t).DSN("kine") },
	} {
		t.Run(name, func(t *testing.T) {
			s := subject{t, url(t)}
			replaces := func(what string, old, now mvcc.State) {
				t.Helper()
				if now.Compacted <= old.Revision+1 {
					t.Errorf("%s was at revision %d, and the compact revision is %d", what, old.Revision, now.Compacted)
				}
			}
			backup, ahead := Export{Source: keys{"a"}, Force: true}, keys{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
			testaid.Must(t, s.handBack(Export{Source: keys{"a", "b"}}))
			old := s.kineState()
			testaid.Must(t, s.handBack(backup))
			replaces("kine's table", old, s.kineState())

			s.write(ahead)
			old = s.keelsonState()
			testaid.Must(t, s.handBack(backup))
			exported := s.kineState()
			replaces("keelson's data", old, exported)
			if now := s.keelsonState(); now.Revision != exported.Revision || now.Compacted != exported.Compacted {
				t.Errorf("the takeover has changed %+v to %+v", exported, now)
			}
			if name == "sqlite" { // a takeover replaces no data there
				return
			}

			old = s.keelsonState()
			testaid.Must(t, s.handBack(Export{}))
			s.exec("UPDATE kine SET id = 3, prev_revision = 0 WHERE name = 'compact_rev_key'") // as in an older backup
			replaces("before a takeover, keelson's data", old, s.keelsonState())
			s.keelsonHas("a")
		})
	}
}

// TestExportOverDamagedData: a backup can replace data whose revision cannot be read.
func TestExportOverDamagedData(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	s.write(keys{"a"})
	files, err := filepath.Glob(path + dirSuffix + "/*.db")
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(files[0], []byte("damaged"), 0o600))
	testaid.Must(t, s.handBack(Export{Source: keys{"b"}, Force: true}))
	s.kineHas("b", false)
}
