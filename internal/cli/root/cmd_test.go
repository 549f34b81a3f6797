package root_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestVersionAndHelp(t *testing.T) {
	for _, args := range [][]string{{"version"}, {"--version"}} {
		code, stdout, stderr := clitest.Exec(t, t.TempDir(), args...)
		if code != 0 || !strings.HasPrefix(stdout, "keelson ") || !strings.Contains(stdout, "etcd API: 3.7.5") || stderr != "" {
			t.Errorf("%v: %d %q %q", args, code, stdout, stderr)
		}
	}
	code, stdout, _ := clitest.Exec(t, t.TempDir(), "--help-all")
	for _, want := range []string{"kube-apiserver --etcd-servers=unix://", "etcdctl --endpoints", "Storage:", "TLS:", "--listen-client-urls", "KEELSON_DATA_DIR",
		"cluster", "PostgreSQL", "--join=https://", "  keelson --datastore=postgres://", "--snapshot-schedule='30 3"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("the help does not say %q", want)
		}
	}
	if code != 0 {
		t.Errorf("--help: exit code %d", code)
	}
}

// TestHelpExamples: all flags in the examples exist.
func TestHelpExamples(t *testing.T) {
	n := 0
	for line := range strings.Lines(strings.ReplaceAll(root.New().Example, "\\\n", " ")) {
		command, _, _ := strings.Cut(strings.TrimSpace(line), " #")
		all := clitest.Words(command)
		if len(all) < 2 || all[0] != "keelson" {
			continue
		}
		n++
		root := root.New()
		if err := root.ParseFlags(all[1:]); err != nil || root.Flags().NArg() > 0 {
			t.Errorf("%s: %v", command, err)
		}
	}
	if n != 6 {
		t.Errorf("%d examples start a server with flags", n)
	}
}

func TestUsageErrors(t *testing.T) {
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"--initial-cluster=a=b"}, `keelson: --initial-cluster: "a=b" is not name=URL`},
		{[]string{"--initial-cluster=a=http://127.0.0.1:1"}, `--initial-cluster does not have this node, "default": add default=peer-URL`},
		{[]string{"--name=a", "--initial-cluster=a=https://127.0.0.1:1"}, "needs --peer-cert-file and --peer-key-file"},
		{[]string{"--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--election-timeout=200"}, "at least five times"},
		{[]string{"-proxy=on"}, "keelson: --proxy is not supported: "},
		{[]string{"--data-directory=x"}, "keelson: unknown flag --data-directory; did you mean --data-dir?"},
		{[]string{"please"}, `keelson: unexpected argument "please": keelson --help`},
		{[]string{"AGE-SECRET-KEY-1X"}, "keelson: unexpected argument, which is a private key: put it in a file"},
		{[]string{"postgres://u:secret@h/d"}, "keelson: unexpected argument, which is a URL: put it after a flag"},
		{[]string{"serve"}, `keelson: unexpected argument "serve": keelson serves when it is started without a command`},
		{[]string{"put", "a", "b"}, `keelson: unexpected argument "put": use etcdctl for this`},
		{[]string{"--client-cert-auth", "true"}, "--client-cert-auth=true"},
		{[]string{"--config-file=none.yaml"}, "none.yaml"},
		{[]string{"--datastore=postgres://localhost/k?pool_max_conns=1"}, "pool_max_conns=1 is too low"},
		{[]string{"--quota-backend-bytes=4 gigs"}, "such as 512MiB or 8GiB"},
		{[]string{"recover", "backup.db"}, "did you mean keelson restore?"},
		{[]string{"save", "backup.db", "--force"}, "did you mean keelson snapshot save?"},
		{[]string{"--zzzzzz"}, "unknown flag --zzzzzz: keelson --help-all lists the flags"},
		{[]string{"top", "--zzzzzz"}, "unknown flag --zzzzzz: --help lists the flags"},
		{[]string{"snapshto", "save"}, "did you mean keelson snapshot?"},
		{[]string{"snapshot", "restor", "backup.db", "--data-dir=d"}, "did you mean keelson snapshot restore?"},
		{[]string{"snapshot", "stauts"}, "did you mean keelson snapshot status?"},
		{[]string{"snapshot", "list"}, "pass the server's settings"},
		{[]string{"snapshot", "history"}, "keelson snapshot --help lists them"},
		{[]string{"backup"}, "did you mean keelson snapshot save?"},
		{[]string{"check", "--data-dir=$NOT_SET_ANYWHERE/data"}, "needs the variable NOT_SET_ANYWHERE"},
		{[]string{"--listen-client-urls=https://127.0.0.1:0"}, "https://127.0.0.1:0: this URL needs a certificate"},
		{[]string{"version", "please"}, `unexpected argument "please"`},
	} {
		dir := t.TempDir()
		code, stdout, stderr := clitest.Exec(t, dir, tt.args...)
		if code != clitest.ExitUsage || stdout != "" || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, tt.want) {
			t.Errorf("%v: exit code %d, %q, %q; want %d and one line that says %q", tt.args, code, stdout, stderr, clitest.ExitUsage, tt.want)
		}
		if made, _ := os.ReadDir(dir); len(made) > 0 {
			t.Errorf("%v: made %v", tt.args, made)
		}
	}
}

// TestShortHelp: keelson --help fits two screens, and names every command and only real flags.
func TestShortHelp(t *testing.T) {
	help := clitest.MustRun(t, "--help")
	if lines := strings.Count(help, "\n"); lines > 60 {
		t.Errorf("the help has %d lines", lines)
	}
	root := root.New()
	for _, cmd := range root.Commands() {
		listed := regexp.MustCompile(`(?m)^  (\w+, |keelson )*` + cmd.Name() + `\b`)
		if cmd.IsAvailableCommand() && !listed.MatchString(help) {
			t.Errorf("the help does not list the command %s", cmd.Name())
		}
	}
	for _, found := range regexp.MustCompile(`(?m)^  --([a-z-]+)`).FindAllStringSubmatch(help, -1) {
		if root.Flags().Lookup(found[1]) == nil {
			t.Errorf("there is no flag --%s", found[1])
		}
	}
}
