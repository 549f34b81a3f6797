package backup_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// reports runs a command with -o json. Its stdout must be one document with these fields; nil stands for a missing one.
func reports(t *testing.T, line string, want map[string]any) (got map[string]any) {
	t.Helper()
	stdout := shows(t, clitest.ExitOK, line+" -o json")
	if err := json.Unmarshal([]byte(stdout), &got); err != nil {
		t.Fatalf("keelson %s: %v:\n%s", line, err, stdout)
	}
	for name, value := range want {
		if fmt.Sprint(got[name]) != fmt.Sprint(value) {
			t.Errorf("keelson %s: %s is not %v:\n%s", line, name, value, stdout)
		}
	}
	return got
}

func TestSaveAsJSON(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.start()
	s.swap("", "saved")
	file, server := s.dir+"/saved.db", "unix://"+s.dir+"/sock"
	save := func(flag, source string) {
		got := reports(t, "snapshot save --force "+file+flag+source, map[string]any{"changed": true, "path": file, "revision": s.revision})
		info, err := os.Stat(file)
		testaid.Must(t, err)
		if got["size_bytes"] != float64(info.Size()) || !strings.Contains(fmt.Sprint(got["source"]), source) {
			t.Errorf("%d bytes from %s are reported as %v", info.Size(), source, got)
		}
	}
	save(" --endpoints=", server)
	s.stop()
	save(" --data-dir=", s.dir+"/data")

	offline := "snapshot save --force --data-dir=" + s.dir + "/data "
	shows(t, clitest.ExitOK, offline+file+" -w json", `"changed": true`)
	shows(t, clitest.ExitOK, offline+file+" --write-out=simple", "saved "+file)
	shows(t, clitest.ExitUsage, offline+file+" -w table", "use text, json or simple")
	if stdout := shows(t, clitest.ExitFailed, offline+"- -o json", "cannot go to stdout"); stdout != "" {
		t.Errorf("a failure prints %q", stdout)
	}
}
