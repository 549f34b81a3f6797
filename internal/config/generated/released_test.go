package generated

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedSettings reads format 1, as release b2bc661c writes it, and writes it back for a rollback.
func TestReleasedSettings(t *testing.T) {
	stored, err := os.ReadFile("testdata/b2bc661c.generated")
	testaid.Must(t, err)
	file := filepath.Join(t.TempDir(), "keelson.yaml")
	config := []byte("cluster-size: 1\nlazy-sync: 5m\nforce-new-cluster: true\n") // lazy-sync was 10m at the time
	testaid.Must(t, os.WriteFile(file, config, 0o600))
	testaid.Must(t, os.WriteFile(file+".generated", stored, 0o600))
	settings, err := Read(file)
	testaid.Must(t, err)
	want := map[string]string{"force-new-cluster": "", "join": "https://a:2380,https://b:2380"} // no size overrides the operator's
	if got := settings.InEffect(config); !maps.Equal(got, want) {
		t.Errorf("in effect: %v, want %v", got, want)
	}
	testaid.Must(t, Set(file, nil))
	if again, err := os.ReadFile(file + ".generated"); string(again) != string(stored) {
		t.Errorf("the format has changed: %v\n%s", err, again)
	}
}

// TestReleasedInherited reads the settings that a node of release 0a3d92f3 has taken over from its cluster.
func TestReleasedInherited(t *testing.T) {
	if !Inherits("testdata/0a3d92f3") {
		t.Error("the mark is not recognized")
	}
	settings, err := Read("testdata/0a3d92f3")
	testaid.Must(t, err)
	for config, want := range map[string]map[string]string{
		"history-retention: 24h": {"history-retention": "72h", "snapshot-schedule": "@daily"},
		"history-retention: 1h":  {"snapshot-schedule": "@daily"}, // the operator has changed it since
	} {
		if got, err := settings.Inherited("testdata/0a3d92f3.inherited", []byte(config)); err != nil || !maps.Equal(got, want) {
			t.Errorf("with %s: %v, %v; want %v", config, got, err, want)
		}
	}
}
