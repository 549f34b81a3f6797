package repair_test

import (
	"bytes"
	"cmp"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog/clusterid"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/repair"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// garbage is more damage than a checksum can correct.
var garbage = bytes.Repeat([]byte{0x5a, 0x13, 0xc7}, 8)

// checkpoint copies the WAL to the database and leaves it in place, as a passive checkpoint does.
func checkpoint(t *testing.T, dir string) {
	t.Helper()
	copied := clone(t, dir)
	execSQL(t, copied, 0, "PRAGMA wal_checkpoint")
	write(t, dir, db, read(t, copied, db))
}

var damages = []struct {
	name       string
	last, kept int64 // the writes before and after; last is 4 after a normal stop
	starts     bool  // only check notices
	report     string
	damage     func(t *testing.T, dir string)
}{
	{"WAL bit", 10, 10, false, "nothing is lost", func(t *testing.T, dir string) { flip(t, dir, wal, mark(6), 100, 1) }},
	{"WAL header", 8, 8, false, "nothing is lost", func(t *testing.T, dir string) { flip(t, dir, wal, "", 17, 1) }},
	{"WAL last commit", 8, 8, false, "nothing is lost", func(t *testing.T, dir string) { flip(t, dir, wal, mark(8), 100, 1) }},
	{"WAL checkpointed bit", 8, 8, false, "nothing is lost", func(t *testing.T, dir string) {
		checkpoint(t, dir)
		flip(t, dir, wal, mark(6), 100, 1)
	}},
	{"WAL checkpointed garbage", 8, 8, false, "nothing is lost", func(t *testing.T, dir string) {
		checkpoint(t, dir)
		flip(t, dir, wal, mark(6), 100, garbage...)
	}},
	{"WAL garbage", 10, 6, false, "lost: revisions 8 to 11\n", func(t *testing.T, dir string) { flip(t, dir, wal, mark(7), 100, garbage...) }},
	{"WAL truncated", 8, 6, false, "unknown: whether revisions after 7,", func(t *testing.T, dir string) {
		before, _, _ := bytes.Cut(read(t, dir, wal), []byte(mark(7)))
		write(t, dir, wal, before)
	}},
	{"WAL emptied", 10, 4, false, "lost: revisions 6 to 11\n", func(t *testing.T, dir string) { write(t, dir, wal, nil) }},
	{"WAL missing", 8, 4, true, "unknown: whether revisions after 5,", func(t *testing.T, dir string) { testaid.Must(t, os.Remove(filepath.Join(dir, wal))) }},
	{"WAL zeroed", 8, 4, true, "unknown: whether revisions after 5,", func(t *testing.T, dir string) { write(t, dir, wal, make([]byte, len(read(t, dir, wal)))) }},
	{"WAL emptied, no journal entry", 8, 4, true, "unknown: whether revisions after 5,", func(t *testing.T, dir string) { write(t, dir, wal, nil) }},
	{"journal newest bit", 10, 10, false, "nothing is lost", func(t *testing.T, dir string) { flip(t, dir, journal, mark(10), 0, 1) }},
	{"journal newest garbage", 10, 9, false, "unknown: whether revisions after 10,", func(t *testing.T, dir string) { flip(t, dir, journal, key(10), 0, garbage...) }},
	{"journal middle", 11, 9, false, "lost: revisions 11 to 12\n", func(t *testing.T, dir string) { flip(t, dir, journal, mark(10), 900, garbage...) }},
	{"journal header", 10, 10, false, "nothing is lost", func(t *testing.T, dir string) { flip(t, dir, journal, "", 18, 1) }},
	{"journal truncated", 10, 9, false, "unknown: whether revisions after 10,", func(t *testing.T, dir string) {
		testaid.Must(t, os.Truncate(filepath.Join(dir, journal), 2*sqlitefile.PageSize))
	}},
	{"journal missing", 10, 8, true, "unknown: whether revisions after 9,", func(t *testing.T, dir string) { testaid.Must(t, os.Remove(filepath.Join(dir, journal))) }},
	{"key bit", 4, 4, false, "corrected: one bit of record 2", func(t *testing.T, dir string) { flip(t, dir, db, key(2), 1, 4) }},
	{"newest key bit", 4, 4, false, "corrected: one bit of record 4", func(t *testing.T, dir string) { flip(t, dir, db, key(4), 1, 4) }},
	{"value bit", 4, 4, true, "corrected: one bit of record 2", func(t *testing.T, dir string) { flip(t, dir, db, mark(2), 100, 4) }},
	{"value garbage", 4, 3, true, `lost: key "/key/04"`, func(t *testing.T, dir string) { flip(t, dir, db, mark(4), 100, garbage...) }},
}

// TestDamage follows the advice for each kind of damage, up to a server that serves.
func TestDamage(t *testing.T) {
	tier.Gate(t)
	images := map[int64]string{4: stopped(t), 8: killed(t, 8), 10: killed(t, 10), 11: killed(t, 11)}
	for _, tt := range damages {
		t.Run(tt.name, func(t *testing.T) {
			dir := clone(t, images[tt.last])
			tt.damage(t, dir)
			before := contents(t, dir)
			command := advised(t, fails(t, "check", "--data-dir="+dir))
			contains(t, succeeds(t, append(command, "--dry-run")...), tt.report, "nothing was changed")
			if !maps.Equal(before, contents(t, dir)) {
				t.Fatal("check or the dry run changed the files")
			}
			if !tt.starts {
				command = advised(t, refusal(t, dir))
				before = contents(t, dir)
			}
			contains(t, succeeds(t, command...), tt.report, "repaired: start keelson")

			originals, err := filepath.Glob(filepath.Join(dir, "before-repair-*"))
			if err != nil || len(originals) != 1 {
				t.Fatalf("directories with the original files: %q, %v", originals, err)
			}
			kept := contents(t, originals[0])
			contains(t, kept["report.txt"], tt.report)
			for _, name := range []string{db, wal, shm, journal} {
				if kept[name] != before[name] {
					t.Errorf("the original %s is not kept", name)
				}
			}

			before = contents(t, dir)
			contains(t, succeeds(t, command...), "nothing to repair", originals[0])
			if !maps.Equal(before, contents(t, dir)) {
				t.Error("the second repair changed the files")
			}
			serves(t, dir, tt.kept, tt.kept < tt.last)
		})
	}
}

func TestSoundData(t *testing.T) {
	for last, dir := range map[int64]string{4: stopped(t), 10: killed(t, 10)} {
		before := contents(t, dir)
		out := succeeds(t, "repair", "--data-dir="+dir)
		contains(t, out, "nothing to repair")
		if last == 10 {
			contains(t, out, "the counts of records and keys omit them")
		}
		if !maps.Equal(before, contents(t, dir)) {
			t.Error("the files changed")
		}
		serves(t, dir, last, false)
	}
}

// TestMissingFile: import and the server warn, and the server's advice works after it has run.
func TestMissingFile(t *testing.T) {
	dir := killed(t, 10)
	testaid.Must(t, os.Remove(filepath.Join(dir, journal)))
	command := advised(t, refusal(t, dir))
	contains(t, succeeds(t, command...), "new revision: 1000000009,")
	serves(t, dir, 8, true)
}

func TestImportOfTruncatedJournal(t *testing.T) {
	dir := killed(t, 10)
	testaid.Must(t, os.Truncate(filepath.Join(dir, journal), 2*sqlitefile.PageSize))
	args := []string{"import", "--from", dir, "--to", t.TempDir()}
	succeeds(t, advised(t, fails(t, args...))...)
	succeeds(t, args...)
}

// TestKilled continues from the files as they are before each step of the installation.
func TestKilled(t *testing.T) {
	tier.Gate(t)
	dir := killed(t, 10)
	flip(t, dir, wal, mark(7), 100, garbage...)
	var images []string
	_, err := repair.Run(t.Context(), repair.WithOnStep(repair.Options{Dir: dir}, func() { images = append(images, clone(t, dir)) }))
	if testaid.Must(t, err); len(images) < 10 {
		t.Fatalf("only %d steps", len(images))
	}
	for _, image := range images[:len(images)-1] { // the last step only syncs
		contains(t, succeeds(t, advised(t, refusal(t, image))...), "lost: revisions 8 to 11\n")
		if left, _ := filepath.Glob(filepath.Join(image, "*repair*")); len(left) != 1 {
			t.Errorf("want only the original files, got %q", left)
		}
		serves(t, image, 6, true)
	}
	serves(t, images[len(images)-1], 6, true)
}

func TestKeepsOwnerNameAndHistory(t *testing.T) {
	dir := stopped(t)
	flip(t, dir, db, mark(4), 100, garbage...)
	others := map[string]string{layout.BackupID: "0123456789abcdef\n", "history/segment": "old versions"}
	testaid.Must(t, os.Mkdir(filepath.Join(dir, "history"), 0o700))
	for name, text := range others {
		write(t, dir, name, []byte(text))
	}
	uid := os.Geteuid()
	if uid == 0 {
		uid = 4321
	}
	testaid.Must(t, os.Chown(filepath.Join(dir, db), uid, -1))
	testaid.Must(t, os.Chmod(filepath.Join(dir, db), 0o640))
	report, err := repair.Run(t.Context(), repair.Options{Dir: dir})
	testaid.Must(t, err)
	for path, mode := range map[string]os.FileMode{
		filepath.Join(dir, db): 0o640, filepath.Join(dir, db+".lock"): 0o600, report.Original: 0o700, filepath.Join(report.Original, "report.txt"): 0o640,
	} {
		info, err := os.Stat(path)
		testaid.Must(t, err)
		if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != uid || info.Mode().Perm() != mode {
			t.Errorf("%s has owner %d and mode %v, want %d and %v", path, owner, info.Mode(), uid, mode)
		}
	}
	for name, text := range others {
		if got := string(read(t, dir, name)); got != text {
			t.Errorf("%s contains %q", name, got)
		}
	}
}

// TestKilledAfterWALHeader: a kill between the WAL's header and its first frame is no damage.
func TestKilledAfterWALHeader(t *testing.T) {
	dir := stopped(t)
	write(t, dir, wal, read(t, killed(t, 8), wal)[:sqlitefile.WALHeader])
	write(t, dir, db+"-shm", make([]byte, 32<<10))
	contains(t, succeeds(t, "check", "--data-dir="+dir), "all is well")
	serves(t, dir, 4, false)
}

// TestHeader: the magic, the write version and the application id are the same in every database.
func TestHeader(t *testing.T) {
	sound := stopped(t)
	for _, offset := range []int{3, 18, 21, 23, 69} {
		dir := clone(t, sound)
		flip(t, dir, db, "", offset, 1)
		advised(t, fails(t, "check", "--data-dir="+dir))
		contains(t, succeeds(t, advised(t, refusal(t, dir))...), "nothing is lost")
		serves(t, dir, 4, false)
	}
	flip(t, sound, db, "", 63, 2) // the schema version becomes 0
	contains(t, succeeds(t, advised(t, fails(t, "check", "--data-dir="+sound))...), "backups: those with a revision after 5", "if it reaches revision 5, restore it instead")
	serves(t, sound, 4, true)
}

// TestUnreadableHistory: check does not say that all is well about what it cannot read.
func TestUnreadableHistory(t *testing.T) {
	dir := stopped(t)
	history := filepath.Join(dir, "history")
	testaid.Must(t, os.RemoveAll(history))
	testaid.Must(t, os.Symlink(history, history)) // fails for root, too
	contains(t, fails(t, "check", "--data-dir="+dir), "cannot be read")
	testaid.Must(t, os.Remove(history))
	succeeds(t, "check", "--data-dir="+dir)
}

// TestCorrectableValue: the first advice of check must not destroy a value that repair can restore.
func TestCorrectableValue(t *testing.T) {
	dir := stopped(t)
	flip(t, dir, db, mark(2), 100, 4)
	first, _, _ := strings.Cut(fails(t, "check", "--data-dir="+dir), "write or delete")
	command := advised(t, first)
	contains(t, succeeds(t, append(command, "--dry-run")...), "corrected: one bit")
	contains(t, succeeds(t, command...), "nothing is lost")
	serves(t, dir, 4, false)
}

// TestBackupsOfDroppedValue: the intact copy of a dropped value is in backups up to the kept revision.
func TestBackupsOfDroppedValue(t *testing.T) {
	dir := stopped(t)
	backups := t.TempDir()
	succeeds(t, "snapshot", "save", filepath.Join(backups, "backup.db"), "--data-dir="+dir)
	flip(t, dir, db, mark(2), 0, garbage...)
	contains(t, succeeds(t, "repair", "--data-dir="+dir), "the key is deleted", "backups: any of them", "copy them all elsewhere")
	contains(t, succeeds(t, "get", key(2), "--from="+filepath.Join(clone(t, backups), "backup.db")), value(2))
}

// TestRewriteDamagedValue follows the advice that needs no repair.
func TestRewriteDamagedValue(t *testing.T) {
	dir := stopped(t)
	flip(t, dir, db, mark(2), 0, garbage...)
	contains(t, fails(t, "check", "--data-dir="+dir), "write or delete the key if it is the newest one, and then compact")
	s, _, err := start(t, embed.Config{DataDir: dir})
	testaid.Must(t, err)
	c := connect(t, s)
	put, err := c.Put(t.Context(), key(2), "again")
	testaid.Must(t, err)
	_, err = c.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	succeeds(t, "snapshot", "save", filepath.Join(t.TempDir(), "backup.db"), "--endpoints="+s.Endpoints()[0])
	testaid.Must(t, s.Close())
	succeeds(t, "check", "--data-dir="+dir)
}

// TestBeyondRepair follows the advice to restore a backup.
func TestBeyondRepair(t *testing.T) {
	dir := stopped(t)
	s, _, err := start(t, embed.Config{DataDir: dir})
	testaid.Must(t, err)
	backup := filepath.Join(t.TempDir(), "backup.db")
	succeeds(t, "snapshot", "save", backup, "--endpoints="+s.Endpoints()[0])
	testaid.Must(t, s.Close())
	flip(t, dir, db, key(2), 0, garbage...)
	before := contents(t, dir)
	out := fails(t, "repair", "--data-dir="+dir)
	if !maps.Equal(before, contents(t, dir)) {
		t.Error("the files changed")
	}
	_, command, _ := strings.Cut(out, "\n    keelson ")
	succeeds(t, strings.Fields(strings.Replace(command, "BACKUP", backup+" --yes", 1))...)
	s, _, err = start(t, embed.Config{DataDir: dir})
	testaid.Must(t, err)
	got, err := connect(t, s).Get(t.Context(), key(2))
	if err != nil || got.Count != 1 || got.Header.Revision <= 1e9 {
		t.Errorf("after the restore: %v, %v", got, err)
	}
	testaid.Must(t, s.Close())
}

// nodeConfig makes a cluster of one node of dir.
func nodeConfig(dir string) embed.Config {
	return embed.Config{DataDir: dir, Cluster: embed.ClusterConfig{ListenPeerURLs: []string{"http://127.0.0.1:0"}, InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"}}}
}

// TestNode: repair refuses a node, and its advice for the last node works.
func TestNode(t *testing.T) {
	dir := stopped(t)
	s, _, err := start(t, nodeConfig(dir))
	testaid.Must(t, err)
	<-s.Ready()
	testaid.Must(t, s.Close())
	flip(t, dir, db, mark(2), 100, 4)
	before := contents(t, dir)
	out := fails(t, advised(t, fails(t, "check", "--data-dir="+dir))...)
	contains(t, out, "belongs to a cluster node", "Point any --wal-dir at an empty directory", "Make these settings permanent")
	if !maps.Equal(before, contents(t, dir)) {
		t.Error("the files changed")
	}
	script := regexp.MustCompile(`(mkdir .*) && keelson`).FindStringSubmatch(out)[1]
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	out = succeeds(t, advised(t, out)...)
	contains(t, out, "unknown: whether writes after revision 5 are lost", "Raft log")
	if testaid.Says(t, out, "nothing is lost") {
		t.Errorf("the copy cannot show what only the Raft log had:\n%s", out)
	}
	serves(t, filepath.Join(dir, "alone"), 4, true)
}

// TestForeignPages: a node refuses pages that another program has changed, and repair restores them.
func TestForeignPages(t *testing.T) {
	for change, reserved := range map[string]int32{"": 8, "PRAGMA page_size=8192;": 0} {
		dir := stopped(t)
		execSQL(t, dir, 0, "PRAGMA journal_mode=DELETE")
		execSQL(t, dir, reserved, change+"VACUUM; PRAGMA journal_mode=WAL")
		log := openLog(t, dir)
		testaid.Must(t, log.Append(t.Context(), batch(5)))
		image := clone(t, dir)
		testaid.Must(t, log.Close())
		if out, ok := keelson(t, "repair", "--dry-run", "--data-dir="+image); !ok {
			contains(t, out, "start keelson as a single server, stop it")
		} else {
			contains(t, out, "nothing is lost", "kept: 5 keys")
		}
		serves(t, image, 5, false) // a single server starts after kill -9

		_, _, err := start(t, nodeConfig(dir))
		if err == nil {
			t.Fatal("the node starts")
		}
		contains(t, succeeds(t, advised(t, err.Error())...), "nothing is lost")
		serves(t, dir, 5, false)
		s, _, err := start(t, nodeConfig(dir))
		testaid.Must(t, err)
		testaid.Must(t, s.Close())
	}
}

// TestTornJournalEntry: check notes the entry, and its advice keeps the revision from being reused.
func TestTornJournalEntry(t *testing.T) {
	dir := killed(t, 10)
	flip(t, dir, journal, mark(10), 900, garbage...)
	out := succeeds(t, "check", "--data-dir="+dir)
	contains(t, out, "is incomplete", "revision 10")
	contains(t, succeeds(t, advised(t, out)...), "unknown: whether revisions after 10,")
	serves(t, dir, 9, true)
}

func TestClusterIDPage(t *testing.T) {
	dir := stopped(t)
	data := read(t, dir, db)
	at := bytes.Index(data, []byte(clusterid.Format(clusterID))) / sqlitefile.PageSize * sqlitefile.PageSize
	copy(data[at:], garbage)
	write(t, dir, db, data)
	contains(t, succeeds(t, advised(t, refusal(t, dir))...), "lost: the cluster ID", "kept: 4 keys")
	log := openLog(t, dir)
	_, err := log.ClusterID(t.Context(), clusterID) // as a start with the same token does
	testaid.Must(t, err)
	testaid.Must(t, log.Close())
	serves(t, dir, 4, true)
}

// TestRootsCopy: a database that root has copied into a user's directory becomes that user's.
func TestRootsCopy(t *testing.T) {
	dir, uid := stopped(t), cmp.Or(os.Geteuid(), 4321)
	testaid.Must(t, os.Chown(dir, uid, -1))
	succeeds(t, "repair", "--data-dir="+dir, "--bump-revision=1")
	info, err := os.Stat(filepath.Join(dir, db))
	testaid.Must(t, err)
	if got := int(info.Sys().(*syscall.Stat_t).Uid); got != uid {
		t.Errorf("the database belongs to %d, want %d", got, uid)
	}
}

// TestRepairElsewhere follows the advice for a disk that is too small, and for a damaged copy.
func TestRepairElsewhere(t *testing.T) {
	dir := killed(t, 10)
	flip(t, dir, wal, mark(6), 100, 1)
	testaid.Must(t, os.Remove(filepath.Join(dir, db+".lock"))) // without it, the files are a copy
	contains(t, fails(t, "import", "--from", filepath.Join(dir, db), "--to", t.TempDir()), "put its files into a directory")
	moved := clone(t, dir) // with cp -a
	contains(t, succeeds(t, "repair", "--data-dir="+moved), "nothing is lost")
	serves(t, moved, 10, false)
}
