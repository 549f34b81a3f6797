package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/cmd"
)

// says runs a command, and expects each text on stderr, or not if it begins with "!".
func (p *continuousPage) says(args string, texts ...string) {
	p.Helper()
	_, errs, _ := clitest.Run(p.T, nil, strings.Fields(args)...)
	if !testaid.Shows(p.T, errs, texts...) {
		p.Errorf("keelson %s: want %q, got %s", args, texts, errs)
	}
}

func TestTimeOfDayNamesYesterday(t *testing.T) {
	dir, now := t.TempDir(), time.Now().UTC()
	zone := fmt.Sprintf("Etc/GMT%+d", now.Hour()-12) // there it is noon; the sign of these names is reversed
	want := "means yesterday: " + now.AddDate(0, 0, -1).Format(time.DateOnly) + "T23:59:00"
	check := func(args string, yesterday bool) {
		cmd := clitest.Command(dir, strings.Fields(args)...)
		cmd.Env = append(cmd.Env, "TZ="+zone)
		out, _ := cmd.CombinedOutput() // the directory has no data
		if strings.Contains(string(out), want) != yesterday || strings.Contains(string(out), "means yesterday") != yesterday {
			t.Errorf("keelson %s: want %q (%t), got %s", args, want, yesterday, out)
		}
	}
	check("snapshot restore --at=23:59 --data-dir="+dir+" "+dir, true)
	for _, command := range []string{"get cm --at", "diff --to-at", "log --since"} {
		check(command+"=23:59 --from="+dir, true)
		check(command+"=00:00 --from="+dir, false)
		check(command+"=24h --from="+dir, false)
	}
}

func TestInterruptBlamesNoStorage(t *testing.T) {
	p, location := stoppedBackup(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, command := range []string{"snapshot restore --data-dir=" + p.dir + "/new ", "snapshot status ", "get cm --from=", "undelete cm --from="} {
		var out strings.Builder
		if code := cmd.Run(ctx, strings.Fields(command+location), nil, &out, &out); code == clitest.ExitOK || !strings.Contains(out.String(), "keelson: interrupted") {
			t.Errorf("%s: exit code %d: %s", command, code, &out)
		}
	}
}

func TestForcedRestoreKeepsUnshippedRevisions(t *testing.T) {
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

	// The jump of a restore is no write, but cannot be told from writes that were compacted.
	p.says(restore+" --dry-run", "!never shipped", "!not ahead", "may have writes that the backup lacks")
	writeUnshipped("d")
	p.says(restore, "never shipped to the backup: at least 1 (")

	// A server that started empty has another write at the backup's last revision.
	dir = p.dir + "/empty"
	writeUnshipped("x")
	testaid.Must(t, os.Rename(saved, dir+"/before-restore-2.db"))
	p.says("snapshot restore --force --data-dir="+dir+" "+location, "has other writes if it started empty")
	p.expectBackup(dir+"/before-restore-2-2.db", "x")
	p.expectBackup(dir+"/before-restore-2.db", "abc")
}

func TestRestoreIntoNodeGivesNoAdviceOnIt(t *testing.T) {
	p, location := stoppedBackup(t)
	dir := "--data-dir=" + p.dir + "/node"
	restore := "snapshot restore " + location + " --force --name=a --initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2 " + dir
	clitest.MustRun(t, strings.Fields(restore)...)
	p.says("snapshot save "+p.dir+"/saved.db "+dir, "Before you restore from it")
	p.says(restore, "The old data stays in", "!Before you restore from it")

	// Only a dry run is early enough for advice on a rescue.
	testaid.Must(t, os.RemoveAll(p.dir+"/node/raft/wal"))
	p.says(restore+" --dry-run", "!would save", "keep no copy", "copy the whole directory first")
	p.says(restore, "cannot be saved: the old data is damaged", "!copy the whole directory first")
}

func TestMistakesWithContinuousBackup(t *testing.T) {
	p, location := stoppedBackup(t)
	restore := "snapshot restore --dry-run --data-dir=" + p.dir + "/new "
	p.says(restore+location+" --timeline=7", "there is no timeline 7")
	p.says("log --raw * --timeline=7 --from="+location, "there is no timeline 7")
	p.says("undelete cm/none --from="+location, "not found", "!(--from)")
	p.says(restore+location+" --at=2999-01-01", "is in the future", "!it is now")
	p.says(restore+location+"/timeline-00000001", "name its directory")
	for _, command := range []string{restore, "snapshot status "} {
		p.says(command+"S3://bucket/x", "use a directory or s3://")
	}
}

func TestBackupHasWhatRepairLost(t *testing.T) {
	p, location := stoppedBackup(t)
	ship, short := "--continuous-backup="+location, "--data-dir="+p.dir+"/short"
	restore := "snapshot restore --dry-run --data-dir=" + p.dir + "/new " + location
	testaid.Must(t, os.CopyFS(p.dir+"/short", os.DirFS(p.dir+"/old")))
	server, c := p.serve("--data-dir="+p.dir+"/old", ship)
	p.put(c, location, "b")
	kill(server)

	clitest.MustRun(t, "repair", short, "--bump-revision=1000000000") // like a repair that has lost the last write
	server, c = p.serve(short, ship)
	const value = "a value that the disk will damage"
	_, err := c.Put(t.Context(), "c", value)
	testaid.Must(t, err)
	p.put(c, location, "d")
	server.Signal(syscall.SIGTERM)
	server.Ends()
	for _, command := range []string{restore, "snapshot status " + location} {
		p.says(command, "timeline 2 began with repaired data", "up to revision 3", "--timeline=1")
	}
	p.says(restore+" --timeline=1", "!repaired", "!a repair")

	// The loss of a value begins no timeline.
	file := p.dir + "/short/keelson.db"
	data, err := os.ReadFile(file)
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte(value), bytes.ToUpper([]byte(value))), 0o600))
	clitest.MustRun(t, "repair", short)
	server, c = p.serve(short, ship)
	p.put(c, location, "e")
	kill(server)
	p.says(restore, "a repair deleted damaged keys", "--timeline=2 --revision=1000000004")
	p.says(restore+" --timeline=2 --revision=1000000004", "!repaired", "!a repair")

	server, c = p.serve(p.restored(location), ship)
	p.put(c, location, "f")
	kill(server)
	p.says(restore, "!repaired")
	p.says("snapshot status "+location, "!repaired")
	p.says("log --raw * --timeline=3 --from="+location, "!compacted")
}
