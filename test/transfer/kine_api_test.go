package transfer

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

func TestRunningKine(t *testing.T) {
	tier.Full(t)
	readRunningKine(t, harness.Tool(t, "kine"), "--compact-min-retain=0")
}

func TestOldestKine(t *testing.T) {
	tier.Scheduled(t, "kine")
	readRunningKine(t, harness.Tool(t, "kine-oldest"))
}

// readRunningKine runs the read-only commands and an import through kine's API, and then an import from its database.
func readRunningKine(t *testing.T, program string, flags ...string) {
	sqlite := func(*testing.T) string { return "" }
	for name, start := range map[string]func(*testing.T) string{"sqlite": sqlite, "postgres": startPostgres, "mysql": startMariaDB} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			k := startKineProgram(t, program, "", url, flags...)
			w := newWriter(t, k.endpoint, 1)
			create := func(key string) {
				_, err := w.c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "value of "+key)).Commit()
				testaid.Must(t, err)
			}
			// MySQL sorts these in another order than etcd, and _ is a wildcard in LIKE.
			for _, name := range []string{"a", "a_b", "a-b", "aab", "Z", "b/c"} {
				create("/registry/odd/" + name)
			}
			create("/registry/configmaps/a/settings")
			create("/registry/configmaps/b/settings")
			create("/bootstrap/k3s")
			for i := range 250 {
				create(fmt.Sprint("/registry/pages/", i))
			}
			for range 60 {
				w.step()
			}
			_, err := w.c.Compact(t.Context(), w.rows[0].mod)
			testaid.Must(t, err)
			readOnlyCommands(t, k, w)

			want := listing(t, w.c, 0)
			s := startKeelson(t, func(dir string) {
				keelson(t, "import", "--no-snapshot", "--from", k.endpoint, "--to", dir)
				keelson(t, "verify", "--no-snapshot", k.endpoint, dir)
			})
			got := listing(t, connect(t, s.Endpoint), 0)
			for line := range strings.Lines(want) {
				if !strings.Contains(got, line) || len(got) != len(want) {
					t.Fatalf("imported:\n%swant:\n%s", got, want)
				}
			}

			testaid.Must(t, k.Stop())
			t.Setenv("MYSQL_PWD", password)
			database, dir := k.dir, filepath.Join(t.TempDir(), "data")
			if url != "" {
				database = "kine:" + strings.Replace(url, ":"+password, "", 1)
			}
			keelson(t, "import", "--from", database, "--to", dir)
			keelson(t, "verify", database, dir)
		})
	}
}

func readOnlyCommands(t *testing.T, k *kine, w *writer) {
	// Its exit code says that backups and certificates are unknown.
	if out, _ := tryKeelson(t, nil, "status", "--timeout=1m", "--endpoints="+k.endpoint); !strings.Contains(out, " up ") {
		t.Errorf("status: %s", out)
	}
	changes := 0
	for _, r := range w.rows {
		if strings.HasPrefix(r.key, "/registry/things/0") {
			changes++
		}
	}
	for _, c := range []struct {
		command, text string
		count         int
	}{
		{"ls --raw /registry/pages/*", "/registry/pages/", 250},
		{"ls --raw /registry/pages/1*", "/registry/pages/", 111},
		{"ls --raw /registry/odd/a*", "/registry/odd/", 4},
		{"ls --raw /boot*", "/bootstrap/k3s", 1},
		{"get --raw /registry/odd/a", "value of", 1},
		{"get --raw /registry/odd/a_b", "value of /registry/odd/a_b", 1},
		{"log --raw /registry/odd/Z", "created", 1},
		{"log --raw /registry/things/0*", "/registry/things/0", changes},
		{"top", "/registry/pages/", 1},
		{"ls configmaps -A", "settings", 2},
		{"get configmap settings -A -o name", "settings", 2},
	} {
		out, err := tryKeelson(t, nil, append(strings.Fields(c.command), "--endpoints="+k.endpoint)...)
		if err != nil || strings.Count(out, c.text) != c.count {
			t.Errorf("%s: %v, want %q %d times:\n%s", c.command, err, c.text, c.count, out)
		}
	}
}
