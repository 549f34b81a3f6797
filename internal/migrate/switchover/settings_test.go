package switchover_test

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestLazySync: a migration never turns it on. It recommends it for a slow disk, unless the operator has decided.
func TestLazySync(t *testing.T) {
	snapshot := newSnapshot(t)
	for _, c := range []struct {
		old, config string
		slowSyncs   int
		recommends  bool
	}{
		{sqlite, "a: b\n#lazy-sync: 1m\n", 0, false},
		{sqlite, "a: b\n", 1, false}, // a disk that stalls once
		{sqlite, "a: b\n", 100, true},
		{k0sKine, "a: b\n", 100, true},
		{kubeadm, "a: b\n", 100, true},
		{sqlite, "a: b\nlazy-sync: 0\n", 100, false},
		{sqlite, "a: b\nlazy-sync: 5m\n", 100, false},
	} {
		m := newMachine(t, c.old, snapshot)
		m.write(keelsonConfig, c.config)
		syncs := 0
		m.TimeSync = func() time.Duration {
			if syncs++; syncs <= c.slowSyncs {
				return 300 * time.Millisecond
			}
			return time.Millisecond
		}
		if notes := strings.Join(m.plan(true).Notes, "\n"); strings.Contains(notes, "lazy-sync: 1m") != c.recommends {
			t.Errorf("%+v: the notes are %q", c, notes)
		}
		m.migrate(true)
		if got := m.generated()["lazy-sync"]; got != "" || m.read(keelsonConfig) != c.config {
			t.Errorf("%q has become %q, with the generated value %q", c.config, m.read(keelsonConfig), got)
		}
	}
}

// TestLazySyncOfEarlierMigration: a value that is in effect stays.
func TestLazySyncOfEarlierMigration(t *testing.T) {
	m := newMachine(t, sqlite, newSnapshot(t))
	testaid.Must(t, generated.Set(m.ConfigFile, [][2]string{{"lazy-sync", "1m"}}))
	m.migrate(true)
	if got := m.generated()["lazy-sync"]; got != "1m" {
		t.Errorf("the generated value is %q", got)
	}
}

func (m *machine) generated() map[string]string {
	settings, err := generated.Read(m.ConfigFile)
	testaid.Must(m.t, err)
	return settings.InEffect([]byte(m.read(keelsonConfig)))
}
