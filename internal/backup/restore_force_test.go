package backup_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestForcedRestoreExceedsReplacedRevision(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	const high = 1_000_000_000_000_000
	restore := []string{"snapshot", "restore", location, "--force", "--data-dir=" + p.dir + "/new"}
	clitest.MustRun(t, append(restore, fmt.Sprint("--bump-revision=", high), "--mark-compacted")...)
	if out, errs, code := clitest.Run(t, nil, restore...); code != 0 || !strings.Contains(out, fmt.Sprint(": revision ", high+2+1_000_000_000, ",")) {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
}

func TestForcedRestoreKeepsUnshippedRevisions(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	dir := p.dir + "/old"
	restore, saved := "snapshot restore --force --data-dir="+dir+" "+location, dir+"/before-restore-4.db"
	writeUnshipped := func(keys ...string) {
		server, c := p.serve("--data-dir=" + dir)
		for _, key := range keys {
			_, err := c.Put(t.Context(), key, "")
			testaid.Must(t, err)
		}
		kill(server)
	}
	p.says(restore+" --dry-run", "!never shipped")
	writeUnshipped("b", "c")
	p.says(restore+" --dry-run", "never shipped to the backup: 2 (3 to 4)", "would save the old data as "+saved)
	if _, err := os.Stat(saved); err == nil {
		t.Error("the dry run has written a file")
	}
	p.says(restore, "never shipped to the backup: 2 (3 to 4)", "stays in "+saved)
	p.expectBackup(saved, "abc")

	// The jump of a restore is no write.
	p.says(restore+" --dry-run", "!never shipped", "!warning")
	writeUnshipped("d")
	p.says(restore, "never shipped to the backup: at least 1 (")

	// A server that started empty has another write at the backup's last revision.
	dir = p.dir + "/empty"
	writeUnshipped("x")
	testaid.Must(t, os.Rename(saved, dir+"/before-restore-2.db"))
	p.says("snapshot restore --force --data-dir="+dir+" "+location, "old data stays in")
	p.expectBackup(dir+"/before-restore-2-2.db", "x")
	p.expectBackup(dir+"/before-restore-2.db", "abc")
}

func TestRestoreIntoNodeGivesNoAdviceOnIt(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	dir := "--data-dir=" + p.dir + "/node"
	restore := "snapshot restore " + location + " --force --name=a --initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2 " + dir
	clitest.MustRun(t, strings.Fields(restore)...)
	p.says("snapshot save "+p.dir+"/saved.db "+dir, "Before you restore from it")
	p.says(restore, "old data stays in", "!Before you restore from it")

	testaid.Must(t, os.RemoveAll(p.dir+"/node/raft/wal"))
	p.says(restore, "old data stays in", "!cannot be saved")
}
