package inspect_test

import (
	"bufio"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// TestFollow: log -f prints each change once, and says when it may have missed some.
func TestFollow(t *testing.T) {
	t.Parallel()
	s := clitest.NewServer(t)
	put := func(keys ...string) int64 { return etcdtest.PutSome(t, clitest.Connect(t, s.Endpoint), keys...) }
	put("/app/old")
	log := clitest.Command(t.TempDir(), "log", "-f", "/app/", "--from="+s.Endpoint)
	out, err := log.StdoutPipe()
	testaid.Must(t, err)
	log.Stderr = log.Stdout
	testaid.Must(t, log.Start())
	defer func() { _ = log.Process.Kill() }()
	var printed string
	lines := bufio.NewScanner(out)
	await := func(text string) {
		t.Helper()
		for lines.Scan() {
			if printed += lines.Text() + "\n"; strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("%q is missing in:\n%s", text, printed)
	}
	await("/app/old")
	put("/other", "/app/new")
	await("/app/new")

	s.Stop(syscall.SIGTERM)
	await("retrying")
	testaid.Must(t, log.Process.Signal(syscall.SIGSTOP))
	s.Restart(t)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, s.Endpoint).Compact(t.Context(), put("/app/late", "/app/late", "/other"))))
	testaid.Must(t, log.Process.Signal(syscall.SIGCONT))
	await("changes may be missing: revisions 5 to 7")
	await("answers again")

	s.Stop(syscall.SIGTERM)
	s.Restart(t, "--data-dir="+t.TempDir())
	await("has gone back from 7 to 1")
	put("/app/replaced")
	await("/app/replaced")

	testaid.Must(t, log.Process.Signal(os.Interrupt))
	testaid.Must(t, log.Wait())
	for text, want := range map[string]int{"REVISION": 1, "/app/old": 1, "/app/new": 1, "/app/late": 1, "/other": 0} {
		if strings.Count(printed, text) != want {
			t.Errorf("want %s %d times in:\n%s", text, want, printed)
		}
	}
}
