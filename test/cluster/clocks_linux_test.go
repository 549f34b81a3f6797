package cluster

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestClocks: the clocks of nodes may differ by any amount. Here both their wall clocks
// and their times since boot differ by years, and leases still expire on time after
// another node has taken over their expiry.
func TestClocks(t *testing.T) {
	tier.Full(t)
	t.Parallel() // mostly waiting
	if out, err := exec.Command("unshare", "--time", "--monotonic", "1", "true").CombinedOutput(); err != nil {
		t.Skipf("only root may give processes other clocks, where the kernel can: %v: %s", err, out)
	}
	dir := harness.TempDir(t)
	c := startClusterOf(t, 3, func(i int) string {
		path := filepath.Join(dir, fmt.Sprint("n", i))
		later := i * 3 * 365 * 24 * 60 * 60
		script := fmt.Sprintf("#!/bin/sh\nexec unshare --time --monotonic %d --boottime %d '%s' \"$@\"\n", later, later, harness.KeelsonBinary(t))
		if err := harness.WriteProgram(path, []byte(script), 0o700); err != nil {
			t.Error(err)
		}
		return path
	})
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
	testLessor(c, func(_ *cluster, leader *node) { leader.Kill() }, func(_ *cluster, leader *node) { leader.Restart() })
	c.finish(load, c.nodes...)
}

// wallClock lists the places in the code of a node that see the wall clock, which may
// jump. The test can neither see another machine's clock nor set this one's. Times from
// Go's time.Now are compared by the monotonic clock, unless they were built from such
// numbers.
var wallClock = map[string]string{
	"internal/cluster/members.go:UnixNano":      "the id of a new member is to be another one than before",
	"pkg/drivers/sqlite/lock.go:UTC":            "for people",
	"pkg/drivers/sqlite/checkpoint.go:UnixNano": "an idle database is checkpointed a little earlier or later",
	"pkg/drivers/sqlite/checkpoint.go:Unix":     "the same",
	"pkg/drivers/sqlite/scan.go:Unix":           "a page of a scan is read ahead, or is not",
	"pkg/embed/backend.go:UTC":                  "when the database lost writes, for people",
	"pkg/embed/certificates.go:Unix":            "a metric says when a certificate expires, which is by the wall clock",
	"pkg/embed/history.go:Unix":                 "an embedder's clock may stand at the epoch; ages use the monotonic clock",
	"internal/cluster/restore.go:UnixMilli":     "when a backup was written, to find the newest; no deadline depends on it",
	"pkg/embed/metrics.go:Unix":                 "a metric says when the oldest history was written",
	"pkg/raftlog/force.go:Unix":                 "when the revision was raised, for people",
	"internal/store/eval.go:Unix":               "when a key was written, for people; when a login was, for servers that apply it late",
	"internal/store/raise.go:Unix":              "the last write, to compare with the time of a recovery on another machine",
	"internal/cluster/superseded.go:UTC":        "for people",
	"pkg/raftlog/inspect.go:Unix":               "the age of a survivor's data, for people",
	"internal/store/intact.go:Unix":             "the time at which a key was written, as the log has it; no deadline depends on it",

	"internal/purge/purger/purger.go:Local": "the type ledger.Local, which is no time",
	"internal/purge/purger/ledger.go:Local": "the same",
	"internal/purge/purger/ledger.go:Unix":  "whether data is older than a purge, by stored times; no deadline depends on it",
}

// TestNoWallClock checks that the list is complete.
func TestNoWallClock(t *testing.T) {
	found := map[string]bool{}
	root := filepath.Join("..", "..")
	for _, dir := range []string{
		"pkg/raftlog", "pkg/embed", "pkg/watch", "pkg/server", "pkg/drivers/sqlite",
		"internal/cluster", "internal/cluster/forward", "internal/cluster/raftpeer", "internal/lease", "internal/store",
		"internal/eventlog", "internal/base/cowtree", "internal/storage/writebehind", "internal/purge/purger",
	} {
		files, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("there is no source in %s: %v", dir, err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			name, _ := filepath.Rel(root, file)
			ast.Inspect(parsed, func(n ast.Node) bool {
				if s, ok := n.(*ast.SelectorExpr); ok && losesMonotonic[s.Sel.Name] {
					found[name+":"+s.Sel.Name] = true
				}
				return true
			})
		}
	}
	for place := range found {
		if wallClock[place] == "" {
			t.Errorf("%s: a time without its monotonic clock", place)
		}
	}
	for place := range wallClock {
		if !found[place] {
			t.Errorf("%s is not there any more", place)
		}
	}
}

// losesMonotonic lists the functions and methods of package time whose results have no
// monotonic clock reading.
var losesMonotonic = map[string]bool{
	"Unix": true, "UnixNano": true, "UnixMilli": true, "UnixMicro": true, "Date": true,
	"UTC": true, "Local": true, "In": true, "AddDate": true,
}
