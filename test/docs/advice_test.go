package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

const onSocket = " --listen-client-urls=unix:///run/k.sock"

// newAdvised returns a machine whose clients use the socket of onSocket.
func newAdvised(t *testing.T, programs ...string) *docspage.Machine {
	m := docspage.NewMachine(t, append(programs, "etcdctl"))
	m.Mkdir("/run", "/var/lib")
	m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/k.sock"))
	return m
}

// advice runs a command that must fail, and returns the submatches of pattern in its output.
func advice(t *testing.T, m *docspage.Machine, command, pattern string) []string {
	t.Helper()
	out, err := m.Try(command)
	found := regexp.MustCompile(pattern).FindStringSubmatch(strings.ReplaceAll(out, m.Root, ""))
	if err == nil || found == nil {
		t.Fatalf("%s: %v, want the advice %q:\n%s", command, err, pattern, out)
	}
	return found
}

func hasKeys(t *testing.T, m *docspage.Machine, want string) {
	t.Helper()
	if keys := strings.Join(strings.Fields(m.Run("etcdctl get --prefix '' --keys-only")), " "); keys != want {
		t.Errorf("the keys are %q, want %q", keys, want)
	}
}

// TestImportAdvice runs the commands that keelson prints when it is started on etcd's data.
func TestImportAdvice(t *testing.T) {
	t.Parallel()
	m := newAdvised(t, "etcd")
	etcd := m.Serve("etcd --data-dir=/var/lib/etcd --advertise-client-urls=unix:///run/k.sock --listen-peer-urls=unix:///run/p.sock" + onSocket)
	m.Run("etcdctl put before 1")
	testaid.Must(t, etcd.Stop())
	steps := advice(t, m, "keelson --data-dir=/var/lib/etcd"+onSocket, `(keelson import [^;]+); then start keelson with (--data-dir=[\w/-]+)`)
	m.Run(steps[1])
	m.Serve("keelson " + steps[2] + onSocket)
	hasKeys(t, m, "before")
}

// TestLaggingNodeAdvice saves the writes that a survivor has only in its Raft log, without
// root's password.
func TestLaggingNodeAdvice(t *testing.T) {
	t.Parallel()
	m := newAdvised(t)
	const node = "keelson --name=a --data-dir=/var/lib/a --listen-peer-urls=unix:///run/p.sock --bcrypt-cost=4" + onSocket
	server := m.Serve(node)
	m.Run("etcdctl put first 1")
	testaid.Must(t, server.Stop())
	m.Run("cp /var/lib/a/keelson.db old.db")
	server = m.Serve(node)
	m.Run("etcdctl put second 2")
	m.Run("etcdctl member add b --learner --peer-urls=unix:///run/lost.sock")
	m.Run("etcdctl user add root:lost && etcdctl user grant-role root root && etcdctl auth enable")
	testaid.Must(t, server.Stop())
	m.Run("keelson snapshot save whole.db --data-dir=/var/lib/a 2>&1 | grep 'other nodes may have later writes'")
	m.Run("cp -a /var/lib/a /var/lib/member")
	const restore = "keelson snapshot restore whole.db --data-dir=/var/lib/member --force"
	m.Run("keelson import --from=whole.db --to=/var/lib/member --force --dry-run 2>&1 | grep 'a separate store'")
	for _, step := range []struct {
		flags string
		warns bool
	}{
		{" --dry-run", true},
		{" --name=a --initial-cluster=a=unix:///run/p.sock,b=unix:///run/lost.sock", false},
		{"", true},
		{"", false}, // a single server by now
	} {
		if out := m.Run(restore + step.flags + " 2>&1"); strings.Contains(out, "a separate store") != step.warns {
			t.Errorf("restore%s: want a warning: %t, got:\n%s", step.flags, step.warns, out)
		}
	}
	m.Run("cp old.db /var/lib/a/keelson.db") // as after a power cut

	advice(t, m, "keelson snapshot save saved.db --data-dir=/var/lib/a", "once with --force-new-cluster, stop it normally .* save again with --data-dir")
	testaid.Must(t, m.Serve(node+" --force-new-cluster").Stop())
	m.Run("keelson snapshot save saved.db --data-dir=/var/lib/a")
	m.Run("keelson snapshot restore saved.db --data-dir=/var/lib/restored --without-auth")
	m.Serve("keelson --data-dir=/var/lib/restored" + onSocket)
	hasKeys(t, m, "first second")
}

// TestUnrepairableAdvice follows the advice for two kinds of damage that repair does not fix.
func TestUnrepairableAdvice(t *testing.T) {
	t.Parallel()
	m := newAdvised(t)
	const dir = " --data-dir=/var/lib/keelson"
	server := m.Serve("keelson --history-retention=1d" + dir + onSocket)
	m.Run("etcdctl put a 1 && etcdctl put a 2 && etcdctl put a 3 && etcdctl compact 4 --physical && keelson snapshot save saved.db")
	testaid.Must(t, server.Stop())

	segment := strings.Fields(m.Run("cd /var/lib/keelson/history && ls 0*"))[0]
	m.Run("printf XXXX | dd bs=1 seek=20 conv=notrunc of=/var/lib/keelson/history/" + segment)
	if out := m.Run("keelson repair" + dir); !regexp.MustCompile("remains: history: segment .*" + segment + ".*move this segment out").MatchString(out) {
		t.Errorf("repair does not name the segment %s:\n%s", segment, out)
	}
	m.Run("mv /var/lib/keelson/history/" + segment + " . && keelson check" + dir)

	m.Run(": > /var/lib/keelson/keelson.db")
	advice(t, m, "keelson check"+dir, "the file is empty; .*restore a backup")
	advice(t, m, "keelson"+dir+onSocket, "the file is empty; .*restore a backup")
	m.Run("mv /var/lib/keelson /var/lib/keelson.before && keelson snapshot restore saved.db" + dir)
	m.Serve("keelson" + dir + onSocket)
	hasKeys(t, m, "a")
}

// TestSaveAndRestoreAdvice corrects the damage for which check advises this in a shared database.
func TestSaveAndRestoreAdvice(t *testing.T) {
	t.Parallel()
	m, db := newAdvised(t), harness.StartPostgres(t)
	m.Setenv("KEELSON_DATASTORE", db.URL("keelson"))
	server := m.Serve("keelson" + onSocket)
	m.Run("etcdctl put a 1 && etcdctl put b 2 && etcdctl put c 3")
	testaid.Must(t, server.Stop())
	for _, damage := range []string{"position = position + 1000", "batch = NULL"} {
		_, err := db.Query("UPDATE keelson.log SET " + damage + " WHERE seq = (SELECT max(seq) FROM keelson.log)")
		testaid.Must(t, err)
		advice(t, m, "keelson check", "save and restore the data to correct it")
		m.Run("keelson snapshot save saved.db --offline --force && keelson snapshot restore saved.db --force && keelson check")
		server = m.Serve("keelson" + onSocket)
		hasKeys(t, m, "a b c")
		m.Run("etcdctl put c 4")
		testaid.Must(t, server.Stop())
	}
}
