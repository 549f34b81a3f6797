package raftlog_test

import (
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestCrashWhileErasing recreates each state of the swap from the WALs before and after it. The node must
// start with all its writes, and the repeated erasure must leave no old entry.
func TestCrashWhileErasing(t *testing.T) {
	runsPrograms(t)
	const secret = "a key to erase"
	for name, crash := range map[string]string{
		"creating the new WAL": "mv wal wal.next.tmp; mv before wal",
		"writing it":           "mv wal wal.next; mv before wal; for f in wal.next/*.wal; do echo torn >$f; done",
		"before the renames":   "mv wal wal.next; mv before wal",
		"between the renames":  "mv wal wal.next; mv before wal.old",
		"after the renames":    "mv before wal.old",
		"removing the old WAL": "mv before wal.old; rm wal.old/*.wal",
	} {
		t.Run(name, func(t *testing.T) {
			for _, walDir := range []string{"", t.TempDir()} {
				opt := oneNode(t.TempDir(), walDir)
				parent := cmp.Or(walDir, filepath.Join(opt.Dir, "raft"))
				open := func() *raftlog.Log {
					n, err := raftlog.Open(t.Context(), opt)
					must(t, err)
					_, err = n.Load(t.Context(), func(*eventlog.Record) error { return nil })
					must(t, err)
					return leaderOf(t, n)
				}
				shell := func(script string) error { return exec.Command("sh", "-ec", `cd "$0"; `+script, parent).Run() }
				n := open()
				head := appendTo(t, n, eventlog.Head{Revision: 1}, secret)
				// Hard links also get the mark that precedes the swap.
				must(t, shell("mkdir before; ln wal/* before"), n.EraseApplied(t.Context()), n.Close(), shell(crash))

				head = appendOne(t, opt, head)
				n = open()
				must(t, n.EraseApplied(t.Context()), n.Close())
				appendOne(t, opt, head)
				files, err := filepath.Glob(parent + "/wal*/*")
				must(t, err)
				for _, file := range files {
					content, err := os.ReadFile(file)
					if err != nil || filepath.Dir(file) != parent+"/wal" || bytes.Contains(content, []byte(secret)) {
						t.Errorf("%s remains: %v", file, err)
					}
				}
			}
		})
	}
}
