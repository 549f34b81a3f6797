package takeover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/snapshot"
)

// TestKeptFileCopiedBack: keelson says that it ignores the file, and its advice works.
func TestKeptFileCopiedBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	check(t, s.handBack(Export{Source: keys{"kine"}}))
	s.write(keys{"keelson"})
	check(t, os.Remove(path))
	check(t, snapshot.CopyFile(path, path+keptSuffix))
	var said strings.Builder
	log := logrus.NewEntry(&logrus.Logger{Out: &said, Formatter: new(logrus.TextFormatter), Level: logrus.WarnLevel})
	check(t, s.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), log)
		return err
	}))
	if !strings.Contains(said.String(), "which was imported already") {
		t.Errorf("no warning: %q", said.String())
	}
	s.keelsonHas("keelson")
	check(t, os.Rename(path+".keelson", path+".discarded"))
	check(t, os.Rename(path+keptSuffix, path))
	s.keelsonHas("kine")
}
