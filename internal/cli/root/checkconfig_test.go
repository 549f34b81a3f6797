package root_test

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestCheckConfig checks files for a running node.
func TestCheckConfig(t *testing.T) {
	dir, candidate := testaid.ShortDir(t), filepath.Join(t.TempDir(), "source")
	write := func(path, text string) { testaid.Must(t, os.WriteFile(path, []byte(text), 0o600)) }
	file, socket := dir+"/keelson.yaml", "listen-client-urls: unix://"+dir+"/k.sock\n"
	template := socket + "data-dir: " + dir + "/data\n"
	write(file, template)
	write(dir+"/token", jointoken.New())
	testaid.Must(t, generated.Set(file, [][2]string{
		{"listen-peer-urls", "unixs://" + dir + "/peer"}, {"token-file", dir + "/token"},
	}))
	clitest.Install(t, map[string]string{clitest.Unit: "ExecStart=keelson --config-file=" + file})
	clitest.StartProcess(t, dir, nil, "--config-file="+file).Says(clitest.Ready)
	before, _ := filepath.Glob(dir + "/*")

	check := func(text string, code int, want string) {
		t.Helper()
		write(candidate, text)
		if out, said, got := clitest.Run(t, nil, "--check-config", candidate); got != code || !testaid.Shows(t, out+said, want) {
			t.Errorf("%s\ngot %d, want %d and %q in: %s", text, got, code, want, out+said)
		}
	}
	check(template+"snapshot-schedule: '@daily'\nsnapshot-dir: "+dir+"/new", 0, "is valid")
	for line, want := range map[string]string{
		"log-lvels: info":                         candidate + ", line 3",
		"token-file: /dev/zero":                   "too large",
		"max-txn-ops: many":                       candidate + ", line 3",
		"election-timeout: 100":                   "five times",
		"token-file: /missing":                    "/missing",
		"unix-socket-group: unheard-of":           "unheard-of",
		"listen-metrics-urls: http://192.0.2.9:1": "cannot listen",

		"listen-metrics-urls: https://127.0.0.1:1\ncert-file: /missing\nkey-file: /missing": candidate + ", line 4: cert-file",
		"listen-metrics-urls: https://127.0.0.1:1\ncert-file: /dev/zero\nkey-file: /key":    "too large",
	} {
		check(template+line, 2, want)
	}
	check(socket+"data-dir: "+dir+"/typo", 2, "the data is in "+dir+"/data")
	if after, _ := filepath.Glob(dir + "/*"); !slices.Equal(before, after) {
		t.Errorf("the checks have changed %q to %q", before, after)
	}
	merged := clitest.MustRun(t, "--print-config")
	write(file, "{")
	check(template, 0, "is valid")
	testaid.Must(t, os.Remove(generated.Path(file)))
	check(template, 2, "belongs to a cluster node")
	check(merged, 0, "is valid")
}

func TestCheckConfigAsServiceUser(t *testing.T) {
	if _, err := user.Lookup("nobody"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root, and the user nobody")
	}
	dir := testaid.ShortDir(t)
	testaid.Must(t, os.Chmod(dir, 0o755))
	file, secret := dir+"/keelson.yaml", dir+"/secret"
	testaid.Must(t, os.WriteFile(secret, []byte(jointoken.New()), 0o600))
	testaid.Must(t, os.Mkdir(dir+"/roots", 0o700))
	check := func(unit, settings string, code int, want string) {
		t.Helper()
		unit += "\nUser=nobody\nExecStart=keelson --config-file=" + file
		clitest.Install(t, map[string]string{clitest.Unit: unit})
		testaid.Must(t, os.WriteFile(file, []byte(settings), 0o600))
		testaid.Must(t, os.Chmod(file, 0o644))
		if out, said, got := clitest.Run(t, nil, "--check-config", file); got != code || !testaid.Shows(t, out+said, want) {
			t.Errorf("%s\ngot %d, want %d and %q in: %s", settings, got, code, want, out+said)
		}
	}
	data := "data-dir: " + dir + "/data\n"
	check("", data, 2, "cannot create "+dir+"/data: run install -d -m 700 -o nobody "+dir+"/data")
	testaid.Must(t, exec.Command("install", "-d", "-m", "700", "-o", "nobody", dir+"/data").Run())
	check("", data+"restore-if-empty: true\ncontinuous-backup: "+dir+"/roots", 2, "cannot write to")
	node := data + "listen-peer-urls: unixs://" + dir + "/peer\ntoken-file: " + secret
	check("", node, 2, "cannot read "+secret)
	check("", data+"datastore: postgres://k@127.0.0.1/k?password_file="+secret, 2, "cannot read "+secret)
	check("", "data-dir: "+dir+"/roots", 2, "cannot write to")
	check("", data+"continuous-backup: "+dir+"/roots", 0, "cannot write to")
	testaid.Must(t, os.Chown(secret, 0, 4321))
	testaid.Must(t, os.Chmod(secret, 0o640))
	check("SupplementaryGroups=4321", node, 0, "is valid")
}

func TestCheckConfigJudgesServiceFlags(t *testing.T) {
	dir := testaid.ShortDir(t)
	file := dir + "/keelson.yaml"
	testaid.Must(t, os.WriteFile(file, []byte("data-dir: "+dir), 0o600))
	for flag, want := range map[string]string{
		"--unix-socket-mode=432":                `the service's command line has --unix-socket-mode="432"`,
		"--datastore=":                          "--datastore is empty",
		"--heartbeat-url=https://example.com/a": "can see --heartbeat-url on the command line",
	} {
		t.Run(flag, func(t *testing.T) {
			clitest.Install(t, map[string]string{clitest.Unit: "ExecStart=keelson --config-file=" + file + " " + flag})
			if _, said, _ := clitest.Run(t, nil, "--check-config", file); !testaid.Shows(t, said, want) {
				t.Errorf("want %q in: %s", want, said)
			}
		})
	}
}
