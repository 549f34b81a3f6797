package internal

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// TestOneWayToTheMachine: code asks a system.Host for the machine's name, addresses, sockets and signals.
func TestOneWayToTheMachine(t *testing.T) {
	t.Chdir("..")
	direct := regexp.MustCompile(`os\.(Hostname|Getpid)\b|net\.(Interface(Addr)?s|(Dial|Listen)(Unix\w*|TCP|UDP|Packet|Timeout)?)\(|` +
		`new\(net\.(Dialer|ListenConfig)\)|&net\.(Dialer|ListenConfig)\b|"os/signal"`)
	exempt := regexp.MustCompile(`test/|/testaid/|/demo/|_test.go|base/system/` +
		`|internal/cli/root/cmd.go` + // Execute takes the signals
		`|pkg/drivers/postgres/|storage/libpq/` + // databases are always reached from the real machine
		`|pkg/drivers/sqlite/lock.go|storage/repair/install.go` + // they name the real process that holds a file
		`|base/smallfile/private.go`) // it judges the real file system
	for pkg := range pictured(t) {
		files, _ := filepath.Glob(pkg + "/*.go") // the pattern is valid
		for _, name := range slices.DeleteFunc(files, exempt.MatchString) {
			if text, err := os.ReadFile(name); err != nil || direct.Match(text) {
				t.Errorf("%s: use a system.Host in place of %s (%v)", name, direct.Find(text), err)
			}
		}
	}
}
