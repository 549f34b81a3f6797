package docs

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestUnit starts, reloads and stops keelson as the packaged unit does, with the packaged
// settings, and checks the messages to systemd. make test-packages does this with systemd
// itself.
func TestUnit(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	testaid.Must(t, err)
	unit, err := os.ReadFile(filepath.Join(root, "packaging/systemd/keelson.service"))
	testaid.Must(t, err)
	setting := func(name string) string {
		found := regexp.MustCompile(`(?m)^` + name + `=(.*)$`).FindSubmatch(unit)
		if found == nil {
			t.Fatalf("the unit has no %s", name)
		}
		return string(found[1])
	}
	address := docspage.Addresses(t, 1)[0]
	m := docspage.NewMachine(t, []string{"etcdctl"}, "127.0.0.1", address)
	m.Mkdir("/usr/bin")
	m.Link("../usr/bin/keelson", harness.KeelsonBinary(t))
	installSettings(t, m)

	socket := m.Path("notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	testaid.Must(t, err)
	defer func() { _ = systemd.Close() }()
	told := func(state string) {
		t.Helper()
		testaid.Must(t, systemd.SetReadDeadline(time.Now().Add(time.Minute)))
		for said := ""; !strings.Contains(said, state); {
			message := make([]byte, 4096)
			n, err := systemd.Read(message)
			testaid.Must(t, err)
			said = string(message[:n])
		}
	}
	if kind := setting("Type"); kind != "notify" {
		t.Errorf("the unit's type is %s", kind)
	}
	m.Setenv("NOTIFY_SOCKET", socket)
	server := m.Launch(setting("ExecStart"))
	told("READY=1")
	m.Run("etcdctl --endpoints=unix:///run/keelson/keelson.sock put greeting hello")
	if out := m.Run("curl http://127.0.0.1:2381/health"); !strings.Contains(out, `"health":"true"`) {
		t.Errorf("the health is %s", out)
	}
	m.Run(strings.Replace(strings.TrimPrefix(setting("ExecReload"), "/bin/"), "$MAINPID", strconv.Itoa(server.PID()), 1))
	told("RELOADING=1")
	told("READY=1")
	testaid.Must(t, server.Stop())
	told("STOPPING=1")
}

// installSettings gives a machine the package's settings and directories.
func installSettings(t *testing.T, m *docspage.Machine) {
	m.Mkdir("/run/keelson", "/var/lib", "/etc/keelson")
	var here strings.Builder
	for line := range strings.Lines(docspage.Read(t, "packaging/keelson.yaml")) {
		if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "unix-socket-group:") { // the group does not exist here
			here.WriteString(m.Here(line))
		}
	}
	testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/keelson.yaml"), []byte(here.String()), 0o600))
}
