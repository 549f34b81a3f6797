package cmd

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestSecondRestoreOfCluster(t *testing.T) {
	p := newContinuousPage(t)
	location := p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	restore := func(flags ...string) (revision int64, warnings string) {
		out, errs, code := keelson(t, nil, append([]string{
			"snapshot", "restore", location, "--name=a", "--data-dir=" + t.TempDir(),
			"--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2",
		}, flags...)...)
		found := regexp.MustCompile(`: revision (\d+), compacted`).FindStringSubmatch(out + errs)
		if code != 0 || found == nil {
			t.Fatalf("exit code %d: %s%s", code, out, errs)
		}
		revision, err := strconv.ParseInt(found[1], 10, 64)
		must(t, err)
		return revision, errs
	}
	first, warnings := restore()
	advice := regexp.MustCompile(`--bump-revision=\d+ --mark-compacted`).FindString(warnings)
	if advice == "" {
		t.Fatalf("no advice in %q", warnings)
	}
	if second, warnings := restore(strings.Fields(advice)...); second < first+1e9 || strings.Contains(warnings, "--bump-revision") {
		t.Errorf("revision %d after %d; %s", second, first, warnings)
	}
}
