package takeover

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestTableInLaterSchema: kine would not use that table, which may be another cluster's. Both
// pieces of advice work.
func TestTableInLaterSchema(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	s.exec("CREATE SCHEMA other")
	both := subject{t, s.url + "&search_path=other,public"}
	start := both.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), quiet, nil)
		return err
	})
	if export := both.handBack(Export{Source: keys{"b"}, Force: true}); !errors.Is(start, ErrRefused) || !errors.Is(export, ErrRefused) {
		t.Fatalf("start: %v; export: %v", start, export)
	}
	s.kineHas("a", false)
	subject{t, s.url + "&search_path=other"}.keelsonHas("")
	subject{t, s.url + "&search_path=public"}.keelsonHas("a")
}

// TestLinkToMissingFile: the data is beside the target, where SQLite would create the file.
func TestLinkToMissingFile(t *testing.T) {
	volume := t.TempDir()
	testaid.Must(t, os.Symlink("state.db", filepath.Join(volume, "second")))
	link := filepath.Join(t.TempDir(), "first")
	testaid.Must(t, os.Symlink(filepath.Join(volume, "second"), link))
	subject{t, "sqlite://" + link}.write(keys{"a"})
	subject{t, "sqlite://" + filepath.Join(volume, "state.db")}.keelsonHas("a")
}

// TestParentOfLink: as in SQLite, .. is the parent of a link's target.
func TestParentOfLink(t *testing.T) {
	target, links := t.TempDir(), t.TempDir()
	testaid.Must(t, os.Mkdir(target+"/app", 0o700))
	testaid.Must(t, os.Symlink(target+"/app", links+"/current"))
	testaid.Must(t, os.Symlink("current/../state.db", links+"/dangling"))
	t.Chdir(links + "/current")
	expect := func(path, dir string) {
		t.Helper()
		if got, want := describe(Parse("sqlite://"+path, Options{})), followLinks(dir+"/state.db"); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	expect("../state.db", target)
	expect(links+"/current/../state.db", target)
	expect(links+"/dangling", target)
	testaid.Must(t, os.Mkdir(links+"/state.db"+dirSuffix, 0o700)) // an older keelson has its data there
	expect("../state.db", links)
}

func TestColumnsWithAlias(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, "mysql://" + mytest.ForTest(t).DSN("kine") + "?columnsWithAlias=true"}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	s.keelsonHas("a")
}
