package switchover_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestLazySync: a move from SQLite turns it on, unless the operator has decided.
func TestLazySync(t *testing.T) {
	snapshot := newSnapshot(t)
	for _, c := range []struct{ old, config, want string }{
		{sqlite, "a: b\n#lazy-sync: 1m\n", "1m"},
		{sqlite, "a: b\nlazy-sync: 0\n", ""},
		{k3sEtcd, "a: b\n", ""},
	} {
		m := newMachine(t, c.old, snapshot)
		m.write(keelsonConfig, c.config)
		m.migrate(true)
		if got := m.generated()["lazy-sync"]; got != c.want || m.read(keelsonConfig) != c.config {
			t.Errorf("%q has become %q, with the generated value %q", c.config, m.read(keelsonConfig), got)
		}
	}
}

func (m *machine) generated() map[string]string {
	settings, err := generated.Read(m.ConfigFile)
	testaid.Must(m.t, err)
	return settings.InEffect([]byte(m.read(keelsonConfig)))
}
