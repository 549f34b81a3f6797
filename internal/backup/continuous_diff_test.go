package backup_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// The restore abandons the end of the first timeline, so the two timelines are not one history.
func TestDiffAcrossRestoreToEarlierState(t *testing.T) {
	p := newContinuousPage(t)
	location, dataDir := p.dir+"/log", "--data-dir="+p.dir+"/data"
	server, c := p.serve(dataDir, "--continuous-backup="+location)
	kept := p.put(c, location, "a")
	p.put(c, location, "a")
	abandoned := p.put(c, location, "b")
	kill(server)
	if _, errs, code := clitest.Run(t, nil, "snapshot", "restore", location, dataDir, "--force", fmt.Sprint("--revision=", kept)); code != 0 {
		t.Fatal(errs)
	}
	server, c = p.serve(dataDir, "--continuous-backup="+location)
	p.put(c, location, "c")
	kill(server)

	for revision, want := range map[int64]string{kept: "created c", abandoned: "created c deleted b"} {
		out, errs, code := clitest.Run(t, nil, "diff", "--raw", "*", "--summary", "--from="+location, fmt.Sprint("--revision=", revision))
		if code != 1 || strings.Join(strings.Fields(out), " ") != want {
			t.Errorf("since revision %d: exit code %d, want %q: %s%s", revision, code, want, out, errs)
		}
	}
	for _, args := range [][]string{{"ls", "--at="}, {"get", "--at="}, {"diff", "--to-at="}} {
		_, errs, _ := clitest.Run(t, nil, append(args, "--raw", "a", "--from="+location)...)
		if want := strings.TrimSuffix(args[1], "=") + " is ignored, since it is empty"; !strings.Contains(errs, want) {
			t.Errorf("%v does not say %q: %s", args, want, errs)
		}
	}
}

// A key that the restore removed does not contradict the restored data: it looks like a deletion.
func TestLogLeavesOutUndoneCreation(t *testing.T) {
	p := newContinuousPage(t)
	location, dataDir := p.dir+"/log", "--data-dir="+p.dir+"/data"
	server, c := p.serve(dataDir, "--continuous-backup="+location)
	kept := p.put(c, location, "earlier-key")
	p.put(c, location, "discarded-key")
	kill(server)
	if _, errs, code := clitest.Run(t, nil, "snapshot", "restore", location, dataDir, "--force", fmt.Sprint("--revision=", kept)); code != 0 {
		t.Fatal(errs)
	}
	server, c = p.serve(dataDir, "--continuous-backup="+location)
	p.put(c, location, "later-key")
	kill(server)

	out, errs, code := clitest.Run(t, nil, "log", "--raw", "*", "--from="+location)
	if code != 0 || !strings.Contains(out, "earlier-key") || strings.Contains(out, "discarded-key") || !strings.Contains(errs, "--timeline=1") {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
}
