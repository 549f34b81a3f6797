package transfer

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// world is the machine of a section of docs/migration-by-hand.md: a directory stands for the root
// of its file system, and the addresses are different.
type world struct {
	t       *testing.T
	root    string
	replace []string          // pairs: a text of the page, and its replacement
	env     []string          // exported variables
	units   map[string]func() // what systemctl commands do, such as "start etcd"
	after   map[string]func() // what happens after a command
}

// The addresses of servers that no command on the page names, and of keelson's service.
const (
	etcdSocket    = "/run/etcd.sock"
	keelsonSocket = "/run/keelson/keelson.sock"
	keelsonURL    = "unix://" + keelsonSocket
)

// sections has the sections with commands, and what each expects to exist.
var sections = map[string]func(*world){
	"From k3s": func(w *world) {
		w.kine(k3sServer).Kill()
		w.after["mv /var/lib/rancher/k3s/server/db/state.db* /var/lib/rancher/k3s/"] = func() {
			// The next subsection is for a k3s with etcd, whose directory the first one refuses.
			testaid.Must(w.t, os.Rename(w.path("/k3s-etcd"), w.path("/var/lib/rancher/k3s/server/db/etcd")))
		}
		inside := w.etcd("/k3s-etcd")
		w.fill("unix://" + etcdSocket)
		testaid.Must(w.t, inside.Stop())
	},
	"From kine on PostgreSQL or MySQL": func(w *world) {
		postgres, mysql := startPostgres(w.t), startMariaDB(w.t)
		for url, page := range map[string]string{
			postgres: "postgres://kine:secret@db.example.com:5432/kine", mysql: "mysql://kine:secret@tcp(db.example.com:3306)/kine",
		} {
			k := startKine(w.t, "", url)
			fill(w.t, k, 1)
			testaid.Must(w.t, k.Stop())
			w.replace = append(w.replace, page, url)
		}
		w.replace = append(w.replace, "http://127.0.0.1:12379", w.kine("/third").endpoint)
	},
	"From etcd": func(w *world) {
		w.mkdir("/etc/kubernetes/pki/etcd")
		pki := harness.NewPKI(w.t, w.t.TempDir())
		for name, from := range map[string]string{
			"ca.crt": pki.CA, "healthcheck-client.crt": pki.ClientCert, "healthcheck-client.key": pki.ClientKey,
		} {
			testaid.Must(w.t, os.Link(from, w.path("/etc/kubernetes/pki/etcd/"+name)))
		}
		w.etcd("/var/lib/etcd", "https://127.0.0.1:2379", "--cert-file", pki.ServerCert, "--key-file", pki.ServerKey,
			"--client-cert-auth", "--trusted-ca-file", pki.CA)
		w.fill("unix://" + etcdSocket)
	},
	"Into PostgreSQL or a cluster": func(w *world) {
		w.mkdir("/backup")
		w.kine("/var/lib/rancher/k3s/server").Kill()
		w.replace = append(w.replace, "postgres://keelson@db.example.com/keelson", harness.StartPostgres(w.t).URL("keelson"))
	},
	"Back to SQLite in k3s": func(w *world) {
		w.kine(k3sServer).Kill()
		w.run("keelson import --from=/var/lib/rancher/k3s --to=/var/lib/keelson && rm -r /var/lib/rancher/k3s")
	},
	"Back to etcd": func(w *world) {
		w.mkdir("/backup")
		p := harness.StartProcess(w.t, w.root, "keelson", harness.KeelsonBinary(w.t), "--datastore=sqlite", "--listen-client-urls="+w.here(keelsonURL))
		w.waits(p, "unix", w.path(keelsonSocket))
		w.fill(keelsonURL)
		w.mkdir("/var/lib/etcd/member") // left from an earlier installation
		w.units["start etcd"] = func() { w.etcd("/var/lib/etcd", "http://127.0.0.1:2379") }
		other := harness.StartServer(w.t, harness.Etcd)
		w.replace = append(w.replace, "http://127.0.0.1:12379", other.Endpoint)
	},
}

// TestMigrationPage runs every command of docs/migration-by-hand.md, section by section.
func TestMigrationPage(t *testing.T) {
	tier.Full(t)
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "migration-by-hand.md"))
	testaid.Must(t, err)
	seen := 0
	for _, section := range strings.Split("\n"+string(page), "\n## ")[1:] {
		title, text, _ := strings.Cut(section, "\n")
		commands := commandsOf(text)
		if len(commands) == 0 {
			continue
		}
		prepare := sections[title]
		if prepare == nil {
			t.Errorf("nothing is known of the section %q", title)
			continue
		}
		seen++
		t.Run(title, func(t *testing.T) {
			w := newWorld(t)
			prepare(w)
			const target = "--to=/var/lib/keelson"
			imports := 0
			for _, part := range strings.Split(text, "\n### ") {
				w.env = nil // a new shell
				for _, command := range commandsOf(part) {
					if strings.Contains(command, target) { // a section's imports are alternatives, and each needs an empty target
						if imports++; imports > 1 {
							command = strings.Replace(command, target, target+strconv.Itoa(imports), 1)
						}
					}
					w.run(command)
				}
			}
		})
	}
	if seen != len(sections) {
		t.Errorf("the page has %d of %d sections", seen, len(sections))
	}
}

// TestMigrationStopsAtRefusal: a block that is pasted into a shell does not continue with
// older data after keelson has refused to replace it.
func TestMigrationStopsAtRefusal(t *testing.T) {
	tier.Full(t)
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "migration-by-hand.md"))
	testaid.Must(t, err)
	writes := regexp.MustCompile(`keelson (snapshot save|export .*--to=/|import .*--to=/)`)
	continues := regexp.MustCompile(`snapshot restore|systemctl (start|enable)|\bmv `)
	blocks := 0
	for block := range strings.SplitSeq(string(page), "\n\n") {
		script := strings.Join(commandsOf(block), "\n")
		at := writes.FindStringIndex(script)
		if at == nil || !continues.MatchString(script[at[0]:]) {
			continue
		}
		blocks++
		// With only builtins, the shell reports every other command that it tries to run.
		cmd := exec.Command("bash", "-c", "PATH=/nonexistent; keelson() { return 1; }; command_not_found_handle() { printf '%s\\n' \"$*\"; }\n"+
			(&world{root: t.TempDir()}).here(script[at[0]:]))
		if out, err := cmd.CombinedOutput(); err == nil || len(out) > 0 {
			t.Errorf("%s\ncontinues after a refusal: %v\n%s", script, err, out)
		}
	}
	if blocks < 4 {
		t.Errorf("found only %d blocks", blocks)
	}
}

// commandsOf returns the commands of a text: lines indented by four blanks, joined where
// a line ends with a backslash.
func commandsOf(text string) (commands []string) {
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			commands = append(commands, strings.TrimSpace(command))
		}
	}
	return commands
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, root: harness.TempDir(t), units: map[string]func(){}, after: map[string]func(){}}
	w.replace = []string{"127.0.0.1:2379", harness.FreeAddress(t)}
	w.mkdir("/run/keelson", "/bin")
	for name, program := range map[string]string{"keelson": harness.KeelsonBinary(t), "etcdctl": harness.Tool(t, "etcdctl"), "etcdutl": harness.Tool(t, "etcdutl")} {
		testaid.Must(t, os.Symlink(program, w.path("/bin/"+name)))
	}
	return w
}

func (w *world) path(path string) string { return filepath.Join(w.root, path) }

func (w *world) mkdir(paths ...string) {
	for _, path := range paths {
		testaid.Must(w.t, os.MkdirAll(w.path(path), 0o700))
	}
}

// absolute matches a path on the page: after a blank, a quote, a separator or any URL's scheme.
var absolute = regexp.MustCompile(`(^|[ ='",:]|://)/(var|etc|run|root|backup)\b`)

// here changes a text of the page for this machine.
func (w *world) here(text string) string {
	return absolute.ReplaceAllString(strings.NewReplacer(w.replace...).Replace(text), "${1}"+w.root+"/$2")
}

// chained matches an && at the start of a continuation line.
var chained = regexp.MustCompile(`\s{2,}&& `)

// run runs a command of the page, which must succeed. A chain runs step by step.
func (w *world) run(command string) {
	w.t.Helper()
	if steps := chained.Split(command, -1); len(steps) > 1 {
		for _, step := range steps {
			w.run(step)
		}
		return
	}
	if unit, ok := strings.CutPrefix(command, "systemctl "); ok {
		if w.units[unit] == nil {
			w.t.Fatalf("%s: there is no such unit", command)
		}
		w.units[unit]()
		return
	}
	if variable, ok := strings.CutPrefix(command, "export "); ok {
		w.env = append(w.env, strings.ReplaceAll(w.here(variable), "'", ""))
		return
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", w.here(command))
	cmd.Env = append(append(os.Environ(), "PATH="+w.path("/bin")+":"+os.Getenv("PATH")), w.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s\nwhich is here\n%s\n%v: %s", command, w.here(command), err, out)
	}
	w.t.Logf("%s\n%s", command, out)
	if w.after[command] != nil {
		w.after[command]()
	}
}

// kine starts a kine with its data in a directory, and fills it.
func (w *world) kine(dir string) *kine {
	w.mkdir(dir)
	k := startKine(w.t, w.path(dir), "")
	fill(w.t, k, 1)
	return k
}

// etcd starts an etcd on a data directory. It also listens on a socket, besides the
// client URLs that come first in args.
func (w *world) etcd(dir string, args ...string) *harness.Process {
	w.t.Helper()
	peer := "http://" + harness.FreeAddress(w.t)
	urls := "unix://" + w.path(etcdSocket)
	for len(args) > 0 && !strings.HasPrefix(args[0], "--") {
		urls += "," + w.here(args[0])
		args = args[1:]
	}
	p := harness.StartProcess(w.t, w.root, "etcd", harness.Tool(w.t, "etcd"), append([]string{
		"--data-dir", w.path(dir), "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer,
		"--listen-client-urls", urls, "--advertise-client-urls", urls,
	}, args...)...)
	w.waits(p, "unix", w.path(etcdSocket))
	return p
}

// fill gives a server some data.
func (w *world) fill(endpoint string) {
	w.t.Helper()
	fillEtcd(w.t, connect(w.t, w.here(endpoint)), 2)
}

func (w *world) waits(p *harness.Process, network, address string) {
	w.t.Helper()
	testaid.Must(w.t, p.WaitReady(patience, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}
