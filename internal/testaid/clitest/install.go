package clitest

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/testaid"
)

// Unit is the path of the service's unit, for Install.
const Unit = "etc/systemd/system/keelson.service"

// hosts has a system.Host for each *testing.T that has called Install.
var hosts sync.Map

// Install lets the commands that Run runs for t find these files in place of the machine's. It returns the directory that stands for /.
func Install(t *testing.T, files map[string]string) (root string) {
	root = t.TempDir()
	testaid.WriteFiles(t, root, files)
	testaid.Must(t, os.MkdirAll(root+"/etc", 0o755))
	for _, shared := range []string{"/dev", "/proc", "/sys", "/var", "/etc/machine-id"} { // child processes must be on the same machine
		testaid.Must(t, os.Symlink(shared, filepath.Join(root, shared)))
	}
	hosts.Store(t, system.Rooted(system.Host{}.Name(), root))
	t.Cleanup(func() { hosts.Delete(t) })
	return root
}

// Context returns the context of the commands that Run runs for t.
func Context(t *testing.T) context.Context { return cli.WithHost(testaid.UntilAbort(t), hostOf(t)) }

func hostOf(t *testing.T) system.Host {
	installed, _ := hosts.Load(t)
	h, _ := installed.(system.Host)
	return h
}
