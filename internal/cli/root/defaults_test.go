package root_test

import (
	"context"
	"encoding/pem"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestCommandsFindTheDefaultSocket runs servers without an address, and commands without one in another directory.
func TestCommandsFindTheDefaultSocket(t *testing.T) {
	dir := testaid.ShortDir(t)
	t.Chdir(t.TempDir())
	testaid.Must(t, os.MkdirAll(dir+"/dev/shm", 0o700)) // other tests must not find these servers
	h := system.Rooted("machine", dir)
	serve := func(name string) (stop func()) {
		ctx, cancel := context.WithCancel(cli.WithHost(t.Context(), h))
		var running sync.WaitGroup
		running.Go(func() {
			args := []string{"--name=" + name, "--data-dir=" + dir + "/" + name, "--log-level=error"}
			if code := root.Run(ctx, args, nil, io.Discard, io.Discard); code != 0 {
				testaid.Abort(t, "the server %s exits with %d", name, code)
			}
		})
		stop = func() { cancel(); running.Wait() }
		t.Cleanup(stop)
		clitest.Settles(t, clitest.ExitOK, "status --endpoints=unix://"+dir+"/"+name+"/keelson.sock")
		return stop
	}
	prints := func(code int, want string, args ...string) {
		t.Helper()
		if out, said, got := clitest.RunOn(t, h, nil, args...); got != code || !testaid.Shows(t, out+said, want) {
			t.Errorf("%s: got %d, want %d and %q in: %s", args, got, code, want, out+said)
		}
	}
	stopFirst := serve("first")
	prints(clitest.ExitOK, "first", "member", "list")
	prints(clitest.ExitOK, "saved.db", "snapshot", "save", "saved.db")
	prints(clitest.ExitOK, "", "top")
	if out, _, _ := clitest.RunOn(t, h, nil, "member", "list", "-o", "json"); strings.Contains(out, ":2379") {
		t.Errorf("the server has a port: %s", out)
	}
	serve("second")
	prints(clitest.ExitUsage, "several servers", "member", "list")
	prints(clitest.ExitOK, "second", "member", "list", "--from=unix://"+dir+"/second/keelson.sock")
	stopFirst()
	prints(clitest.ExitOK, "second", "member", "list")
}

// TestEtcdsPlaceNeedsAnAddress: clients that expect a port must not wait for a server that has only a socket.
func TestEtcdsPlaceNeedsAnAddress(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	for _, tt := range []struct{ program, arg, variable string }{
		{"/usr/bin/etcd", "--name=a", "A=b"},
		{"keelson", "--name=a", "ETCD_DATA_DIR=data"},
		{"keelson", "--import-etcd", "A=b"},
		{"keelson", "--advertise-client-urls=http://127.0.0.1:2379", "A=b"},
	} {
		cmd := clitest.Command(dir, tt.arg, "--log-outputs=missing/log") // which stops a server that gets further
		cmd.Args[0], cmd.Env = tt.program, append(cmd.Env, tt.variable)
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "--listen-client-urls is missing") {
			t.Errorf("%v: %s", tt, out)
		}
	}
}

func TestPrintConfigHidesSecrets(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keelson.yaml")
	for _, settings := range []string{
		"datastore: postgres://k:hunter2@db/k",
		"datastore: 'postgres://k@db/k?sslmode=require&password=hunter2'",
		"datastore: \"postgres://k:\\\n  hunter2@db/k\"",
		"datastore: mysql://k:a/b@c hunter2@tcp(db:3306)/k",
		"datastore: host=db password=hunter2",
		"#datastore: postgres://k:hunter2@db/k\nname: db",
		"heartbeat-url: https://example.com/hunter2\nname: db",
	} {
		testaid.Must(t, os.WriteFile(file, []byte(settings), 0o600))
		if out := clitest.MustRun(t, "--config-file="+file, "--print-config"); strings.Contains(out, "hunter2") || !strings.Contains(out, "db") {
			t.Errorf("%s is printed as %s", settings, out)
		}
		if out := clitest.MustRun(t, "--config-file="+file, "--print-config", "--show-secrets"); out != settings {
			t.Errorf("on request, %s is printed as %s", settings, out)
		}
	}
}

// publicDir returns a directory that every user can enter.
func publicDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "keelson") // TMPDIR may be private
	testaid.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	testaid.Must(t, os.Chmod(dir, 0o755))
	return dir
}

// TestPasswordsArePrivate: a password that every user can read is refused, until the advice is followed.
func TestPasswordsArePrivate(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ datastore, file, text string }{
		{"postgres://k:secret@127.0.0.1/k", "k.yaml", ""},
		{"mysql://k:secret@127.0.0.1/k", "k.yaml", ""},
		{"postgres://k@127.0.0.1/k?password_file=DIR/file", "file", "secret"},
		{"postgres://k@127.0.0.1/k?passfile=DIR/file", "file", "*:*:*:*:secret"},
		{"postgres://k@127.0.0.1/k?service=a&servicefile=DIR/file", "file", "[a]\npassword=secret"},
		{"mysql://k@127.0.0.1/k?password-file=DIR/file", "file", "secret"},
	} {
		dir := publicDir(t)
		settings := "data-dir: DIR/data\ndatastore: " + tt.datastore
		testaid.WriteFiles(t, dir, map[string]string{"k.yaml": strings.ReplaceAll(settings, "DIR", dir), "file": tt.text})
		check := func(when string, path string, mode os.FileMode, code int, want string) {
			t.Helper()
			testaid.Must(t, os.Chmod(filepath.Join(dir, path), mode))
			_, said, got := clitest.RunOn(t, system.Rooted("machine", dir), nil, "--check-config", dir+"/k.yaml")
			if got != code || !strings.Contains(said, want) || strings.Contains(said, "secret") {
				t.Errorf("%s, %s: got %d, want %d and %q in: %s", tt.datastore, when, got, code, want, said)
			}
		}
		testaid.Must(t, os.Chmod(dir+"/k.yaml", 0o644))
		check("readable by all", tt.file, 0o644, clitest.ExitUsage, "chmod o-rwx "+dir+"/"+tt.file)
		check("in a private directory", ".", 0o750, clitest.ExitOK, "")
		check("in a public one again", ".", 0o755, clitest.ExitUsage, "every user")
		check("after the advice", tt.file, 0o640, clitest.ExitOK, "")
	}
}

// TestCheckConfigAgreesWithTheStart: the check fails for the files with which a server does not start, and only for those.
func TestCheckConfigAgreesWithTheStart(t *testing.T) {
	t.Parallel()
	const restores = "restore-if-empty: true\n"
	for settings, starts := range map[string]bool{
		restores + "continuous-backup: DIR/missing":                           false,
		restores + "continuous-backup: DIR/empty":                             true,
		"continuous-backup: DIR/missing":                                      true,
		restores + "snapshot-schedule: '@daily'\nsnapshot-dir: DIR/file/more": false,
		restores + "snapshot-schedule: '@daily'\nsnapshot-dir: DIR/missing":   true,
		"listen-metrics-urls: unix://DIR/file":                                false,
		"listen-metrics-urls: unix://DIR/file/socket":                         false,
		"listen-metrics-urls: unix://DIR/missing/socket":                      true,
		"listen-metrics-urls: unix://DIR/" + strings.Repeat("x", 100):         false,
		"log-outputs: stderr,DIR/missing/log":                                 false,
		"log-outputs: stderr,DIR/log":                                         true,
		"datastore: mysql://k@127.0.0.1:1/k?password-file=DIR/missing":        false,
	} {
		t.Run(settings, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			text := strings.ReplaceAll("data-dir: DIR/data\nlisten-client-urls: unix://DIR/k.sock\n"+settings, "DIR", dir)
			testaid.WriteFiles(t, dir, map[string]string{"k.yaml": text, "file": ""})
			testaid.Must(t, os.Mkdir(dir+"/empty", 0o700))
			_, said, code := clitest.RunOn(t, system.Rooted("machine", dir), nil, "--check-config", dir+"/k.yaml")
			if (code == clitest.ExitOK) != starts {
				t.Errorf("the check exits with %d: %s", code, said)
			}
			if starts {
				clitest.StartProcess(t, dir, nil, "--config-file=k.yaml").Says(clitest.Ready)
			} else if code, _, said := clitest.Exec(t, dir, "--config-file=k.yaml"); code == clitest.ExitOK {
				t.Errorf("the server has started: %s", said)
			}
		})
	}
}

func TestCheckConfigKnowsTheSandbox(t *testing.T) {
	dir := testaid.ShortDir(t)
	const unit = "ProtectSystem=strict\nStateDirectory=keelson-test\nExecStart=keelson --config-file=/missing.yaml\n"
	for _, tt := range []struct {
		more, dataDir string
		code          int
	}{
		{"", "/var/lib/keelson-test/data", clitest.ExitOK},
		{"", "/usr/keelson-test", clitest.ExitUsage},
		{"ReadWritePaths=-/mnt -/usr", "/usr/keelson-test", clitest.ExitOK},
		{"ProtectSystem=no", "/usr/keelson-test", clitest.ExitOK},
	} {
		clitest.Install(t, map[string]string{clitest.Unit: unit + tt.more})
		testaid.WriteFiles(t, dir, map[string]string{"k.yaml": "data-dir: " + tt.dataDir})
		if _, said, code := clitest.Run(t, nil, "--check-config", dir+"/k.yaml"); code != tt.code {
			t.Errorf("%v: exit code %d: %s", tt, code, said)
		}
	}
}

func TestCheckConfigFindsDroppedCertificates(t *testing.T) {
	t.Parallel()
	dir, authority := testaid.ShortDir(t), certtest.New(t)
	authority.Issue(t, dir, "localhost")
	authority.Write(t, dir+"/ca.crt")
	good, err := os.ReadFile(dir + "/ca.crt")
	testaid.Must(t, err)
	block, _ := pem.Decode(good)
	for name, second := range map[string][]byte{
		"intact":           good,
		"cut off":          good[:len(good)/2],
		"unparsable":       pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes[:100]}),
		"OpenSSL's format": pem.EncodeToMemory(&pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: block.Bytes}),
	} {
		for _, settings := range []string{
			"listen-client-urls: https://127.0.0.1:0\ncert-file: DIR/localhost.crt\nkey-file: DIR/localhost.key\ntrusted-ca-file: DIR/bundle",
			"datastore: postgres://k@127.0.0.1/k?sslmode=verify-full&sslrootcert=DIR/bundle",
		} {
			text := strings.ReplaceAll("data-dir: DIR/data\n"+settings, "DIR", dir)
			testaid.WriteFiles(t, dir, map[string]string{"k.yaml": text, "bundle": string(slices.Concat(good, second))})
			_, said, code := clitest.RunOn(t, system.Rooted("machine", dir), nil, "--check-config", dir+"/k.yaml")
			if isRefused := code == clitest.ExitUsage && strings.Contains(said, "/bundle"); isRefused == (name == "intact") {
				t.Errorf("%s in %s: exit code %d: %s", name, settings, code, said)
			}
		}
	}
}

// TestSingleServerRemembersItsProtection: a line that goes missing is a problem, until the operator gives the protection up.
func TestSingleServerRemembersItsProtection(t *testing.T) {
	t.Parallel()
	for had, off := range map[string]string{
		"--continuous-backup=backup": "--continuous-backup=none",
		"--snapshot-schedule=@daily": "--snapshot-schedule=none",
		"--history-retention=24h":    "--history-retention=0",
	} {
		t.Run(had, func(t *testing.T) {
			t.Parallel()
			s := clitest.NewServer(t, had)
			awaitRecord(t, s)
			for range 2 {
				s.Restart(t)
				clitest.Settles(t, clitest.ExitFailed, s.Status, "has been protecting this data", off)
			}
			s.Restart(t, off)
			clitest.Settles(t, clitest.ExitOK, s.Status)
			s.Restart(t)
			clitest.Settles(t, clitest.ExitOK, s.Status)
		})
	}
}

func TestLostRestoreIfEmpty(t *testing.T) {
	t.Parallel()
	backups := []string{"--snapshot-schedule=@daily", "--snapshot-dir=backups"}
	s := clitest.NewServer(t, append(backups, "--restore-if-empty")...)
	awaitRecord(t, s)
	s.Restart(t, backups...)
	clitest.Settles(t, clitest.ExitFailed, s.Status, "would start empty", "--restore-if-empty=false")
	s.Restart(t, append(backups, "--restore-if-empty=false")...)
	clitest.Settles(t, clitest.ExitOK, s.Status)
}

func awaitRecord(t *testing.T, s *clitest.Server) {
	testaid.Eventually(t, "the settings are recorded", func() bool {
		_, err := os.Stat(s.Dir + "/data/" + layout.Retentions)
		return err == nil
	})
}

// TestPresetKeepsALongerHistory: only the operator lowers a retention.
func TestPresetKeepsALongerHistory(t *testing.T) {
	t.Parallel()
	const preset = "--preset=kubernetes"
	s := clitest.NewServer(t, preset, "--history-retention=30d")
	keeps := func(want string) {
		t.Helper()
		client := clitest.Connect(t, s.Endpoint)
		_, err := client.Put(t.Context(), "k", "old")
		testaid.Must(t, err)
		put, err := client.Put(t.Context(), "k", "new")
		testaid.Must(t, err)
		_, err = client.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())
		testaid.Must(t, err)
		if out := clitest.Settles(t, clitest.ExitOK, s.Status, "kept for"); !testaid.Shows(t, out, "kept for "+want) {
			t.Fatalf("want %s in: %s", want, out)
		}
	}
	keeps("30 days")
	for range 2 {
		s.Restart(t, preset)
		keeps("30 days")
	}
	s.Restart(t, preset, "--history-retention=7d")
	keeps("7 days")
	s.Restart(t, preset)
	keeps("7 days")
}
