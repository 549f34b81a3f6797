package switchover_test

import (
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestLazySync: a move from SQLite turns it on, unless the operator has decided.
func TestLazySync(t *testing.T) {
	snapshot := newSnapshot(t)
	for _, c := range []struct{ old, before, after string }{
		{sqlite, "a: b\n\n# Why.\n#lazy-sync: 1m\nc: d\n", "a: b\n\n# Why.\nlazy-sync: 1m\nc: d\n"},
		{sqlite, "\ufeffa: b\r\n#lazy-sync: 1m\r\n", "\ufeffa: b\r\nlazy-sync: 1m\r\n"},
		{sqlite, "a: b", "a: b\nlazy-sync: 1m\n"},
		{sqlite, "  a: b\n", "a: b\nlazy-sync: 1m\n"},
		{sqlite, "lazy-sync:\n", "lazy-sync: 1m\n"},
		{sqlite, `{"a": "b"}`, `{"a": "b", lazy-sync: 1m}` + "\n"},
		{sqlite, "a: b\nlazy-sync: 0\n", "a: b\nlazy-sync: 0\n"},
		{k3sEtcd, "a: b\n", "a: b\n"},
	} {
		m := newMachine(t, c.old, snapshot)
		m.write(keelsonConfig, c.before)
		testaid.Must(t, os.Chmod(m.ConfigFile, 0o640))
		m.migrate(true)
		info, err := os.Stat(m.ConfigFile)
		testaid.Must(t, err)
		if got := m.read(keelsonConfig); got != c.after || info.Mode() != 0o640 {
			t.Errorf("%q has become %q with mode %v, want %q", c.before, got, info.Mode(), c.after)
		}
	}
}
