package repair_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
)

// withAuth is stopped with a user in record 5, a login in record 6, and a deleted user in record 7.
func withAuth(t *testing.T) string {
	t.Helper()
	dir := stopped(t)
	user, err := new(auth.State).AddUser("root", []byte("$2a$10$hash"), false)
	testaid.Must(t, err)
	login := eventlog.Record{Kind: eventlog.KindLogin, Key: []byte(strings.Repeat("t", 32) + "root"), Version: user[0].Version, TTL: 1 << 30}
	deleted := eventlog.Record{Kind: eventlog.KindUserDelete, Key: login.Key, Version: login.Version + 1}
	log := openLog(t, dir)
	for i, r := range []eventlog.Record{user[0], login, deleted} {
		r.Seq, r.Position = int64(5+i), eventlog.Position(5+i)
		testaid.Must(t, log.Append(t.Context(), &eventlog.Batch{ID: eventlog.NewBatchID(), Base: r.Position - 1, Records: []eventlog.Record{r}}))
	}
	testaid.Must(t, log.Close())
	return dir
}

func TestPasswordHashIsNotPrinted(t *testing.T) {
	for _, damage := range []string{"value = x'dead'", "header = zeroblob(20)"} {
		dir := withAuth(t)
		execSQL(t, dir, 0, "UPDATE log SET "+damage+" WHERE seq = 5")
		repaired, _ := keelson(t, "repair", "--data-dir="+dir, "--dry-run")
		if out := fails(t, "check", "--data-dir="+dir) + repaired; strings.Contains(out, "$10$hash") {
			t.Errorf("%s:\n%s", damage, out)
		}
	}
}

func TestDamagedLogin(t *testing.T) {
	dir := withAuth(t)
	execSQL(t, dir, 0, "UPDATE log SET key = CAST('###' || substr(key, 4) AS BLOB) WHERE seq = 6")
	contains(t, succeeds(t, advised(t, fails(t, "check", "--data-dir="+dir))...), "record 6, a login", "nothing is lost")
	serves(t, dir, 4, false)

	// Dropping a deletion that only looks like a login would bring the user back.
	dir = withAuth(t)
	execSQL(t, dir, 0, "UPDATE log SET header = CAST(x'020e' || substr(header, 3) AS BLOB) WHERE seq = 7")
	contains(t, fails(t, "repair", "--data-dir="+dir), "cannot be repaired")
}

func TestCheckAdvisesNoHopelessRepair(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"cut":        func(b []byte) []byte { return b[:2*sqlitefile.PageSize] },
		"cut header": func(b []byte) []byte { return b[:80] },
		"no header":  func(b []byte) []byte { clear(b[:100]); return b },
	} {
		dir := stopped(t)
		write(t, dir, db, damage(read(t, dir, db)))
		contains(t, fails(t, "repair", "--data-dir="+dir), "cannot be repaired")
		if out := fails(t, "check", "--data-dir="+dir); testaid.Says(t, out, "keelson repair") || !strings.Contains(out, "restore a backup") {
			t.Errorf("%s:\n%s", name, out)
		}
	}
}

func TestLeftoversAreNamed(t *testing.T) {
	dir := stopped(t)
	names := []string{layout.Repair, "before-repair-20300101T000000Z.partial"}
	for _, name := range names {
		testaid.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	contains(t, succeeds(t, "check", "--data-dir="+dir), names...)
	contains(t, succeeds(t, "repair", "--data-dir="+dir), names...)
}

func TestReadingLeavesNoFileOfRoot(t *testing.T) {
	dir, uid := stopped(t), os.Geteuid()
	testaid.Must(t, os.Remove(filepath.Join(dir, db+".lock")))
	if uid == 0 {
		uid = 1234
		testaid.Must(t, filepath.Walk(dir, func(path string, _ os.FileInfo, _ error) error { return os.Chown(path, uid, uid) }))
	}
	succeeds(t, "snapshot", "save", filepath.Join(t.TempDir(), "backup.db"), "--data-dir="+dir)
	testaid.Must(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != uid {
			t.Errorf("%s does not belong to %d", path, uid)
		}
		return err
	}))
}
