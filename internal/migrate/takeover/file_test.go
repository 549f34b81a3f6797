package takeover

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestKeptFileCopiedBack: keelson says that it ignores the file, and its advice works.
func TestKeptFileCopiedBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	testaid.Must(t, s.handBack(Export{Source: keys{"kine"}}))
	s.write(keys{"keelson"})
	testaid.Must(t, os.Remove(path))
	testaid.Must(t, snapshot.CopyFile(path, path+keptSuffix))
	var said strings.Builder
	log := logrus.NewEntry(&logrus.Logger{Out: &said, Formatter: new(logrus.TextFormatter), Level: logrus.WarnLevel})
	testaid.Must(t, s.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), log, nil)
		return err
	}))
	if !strings.Contains(said.String(), "which was imported already") {
		t.Errorf("no warning: %q", said.String())
	}
	s.keelsonHas("keelson")
	testaid.Must(t, os.Rename(path+".keelson", path+".discarded"))
	testaid.Must(t, os.Rename(path+keptSuffix, path))
	s.keelsonHas("kine")
}

// TestForcedExport: it keeps each file of kine that it replaces.
func TestForcedExport(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	for _, key := range []string{"a", "b", "c"} {
		testaid.Must(t, s.handBack(Export{Source: keys{key}, Force: true}))
	}
	subject{t, s.url + ".before-export"}.kineHas("a", false)
	subject{t, s.url + ".before-export2"}.kineHas("b", false)
	s.kineHas("c", false)
}

// TestOwner: kine's user gets keelson's directory, and its file back. Only root can show a difference.
func TestOwner(t *testing.T) {
	path, owner := filepath.Join(t.TempDir(), "state.db"), os.Getuid()
	if owner == 0 {
		owner = 65534
	}
	s := subject{t, "sqlite://" + path}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	testaid.Must(t, os.Chown(path, owner, -1))
	s.take()
	testaid.Must(t, s.handBack(Export{}))
	data, err := filepath.Glob(path + ".keelson.old/*")
	testaid.Must(t, err)
	for _, name := range append(data, path, path+".keelson.old") {
		info, err := os.Stat(name)
		testaid.Must(t, err)
		if got := int(info.Sys().(*syscall.Stat_t).Uid); got != owner {
			t.Errorf("the owner of %s is %d, want %d", name, got, owner)
		}
	}
}

// TestMode: mode=rw waits for a missing file, and mode=ro allows no takeover.
func TestMode(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	url := "sqlite://file:" + dir + "/100%.db?mode="
	take := func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), quiet, nil)
		return err
	}
	s := subject{t, url + "rw"}
	if err := s.with(take); err == nil || errors.Is(err, ErrRefused) || exists(dir) {
		t.Fatalf("mode=rw without a file: %v; directory created: %v", err, exists(dir))
	}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	if err := (subject{t, url + "ro"}).with(take); !errors.Is(err, ErrRefused) {
		t.Errorf("mode=ro: %v", err)
	}
	s.take()
	s.keelsonHas("a")
}
