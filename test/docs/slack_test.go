package docs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// TestTimerSlack: every thread of a server has the slack that settings.md promises,
// also the runtime's monitor, which starts before main.
func TestTimerSlack(t *testing.T) {
	if os.Getenv("KEELSON_RACE") != "" {
		t.Skip("needs a keelson without cgo, which the race detector uses")
	}
	if slack := slackOf(t, "self"); slack != "50000" {
		t.Skipf("needs Linux's own timer slack, not %s ns", slack)
	}
	for _, c := range []struct{ processors, flag, want string }{
		{"2", "0", "1000000"},
		{"2", "50us", "50000"},
		{"8", "0", "50000"},
		{"8", "2ms", "2000000"},
	} {
		t.Setenv("GOMAXPROCS", c.processors)
		server := harness.StartServer(t, harness.Keelson, "--timer-slack", c.flag)
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", server.PID()))
		if err != nil || len(threads) < 2 {
			t.Fatalf("%d threads, %v", len(threads), err)
		}
		for _, thread := range threads {
			if got := slackOf(t, thread.Name()); got != c.want {
				t.Errorf("%+v: thread %s has %s ns", c, thread.Name(), got)
			}
		}
		server.Kill()
	}
}

func slackOf(t *testing.T, thread string) string {
	t.Helper()
	slack, err := os.ReadFile("/proc/" + thread + "/timerslack_ns")
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("needs CAP_SYS_NICE to read the timer slack of other threads")
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(slack))
}
