package image

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// inKinesPlace runs Kamaji's init container, and then the entry point on kine's default database.
func inKinesPlace(t *testing.T, c container) {
	if !slices.Equal(c.config.Entrypoint, []string{"/bin/kine"}) || c.config.User != "65534:65534" {
		t.Errorf("the configuration is %+v", c.config)
	}
	if os.Getuid() == 0 {
		c.uid = 65534
	}
	// A Secret's volume, and an empty one.
	run(t, c.fs, "sh", "-c", `umask 022; mkdir -p kine/..2026_01_01.1 && mkdir -m 777 certs && cd kine && ln -s ..2026_01_01.1 ..data &&
		for f in ca.crt server.key; do echo $f > ..data/$f && ln -s ..data/$f $f; done`)
	for range 2 { // a pod's init containers may run again
		run(t, "", "env", c.command("sh", "-c", "cp /kine/*.* /certs && chmod -R 600 /certs/*.*")...)
	}
	if got := run(t, c.fs+"/certs", "sh", "-c", "stat -c '%a %F' *; cat $(ls -A)"); got != "600 regular file\n600 regular file\nca.crt\nserver.key\n" {
		t.Errorf("/certs has %q", got)
	}
	for _, script := range []string{"", "true", "cp /none/* /certs", "cp -r /kine /certs", "cp /kine/* /certs; chmod 600 /certs/*", "chmod u+x /certs/*"} {
		if exec.Command("env", c.command("sh", "-c", script)...).Run() == nil {
			t.Errorf("sh accepts %q", script)
		}
	}

	const socket = "unix:///tmp/kine"
	p := harness.StartProcess(t, harness.TempDir(t), "kine", "env", c.command("/bin/kine", "--listen-address="+socket, "--metrics-bind-address=0")...)
	testaid.Must(t, p.WaitReady(patience, func(ctx context.Context) error {
		return exec.CommandContext(ctx, "env", c.command("etcdctl", "--endpoints="+socket, "put", "a", "b")...).Run()
	}))
	if info, err := os.Stat(filepath.Join(c.fs, "tmp/kine")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket: %v, %v", info, err)
	}
	testaid.Must(t, p.Stop())
	_, err := os.Stat(filepath.Join(c.fs, "db/state.db.keelson/keelson.db"))
	testaid.Must(t, err)
}
