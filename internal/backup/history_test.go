package backup_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestContinuousBackupIsHistory(t *testing.T) {
	newSiteWithS3(t)
	s := newShippedStore(t, "s3://backups/site-17")
	s.TwoDays()
	s.Expect("log cm/a --from="+s.Endpoint, clitest.ExitOK, "2 2026-01-01T09:00:00Z", "7 2026-01-03T10:00:00Z", "!left out")
	s.Expect("diff --summary --to="+s.Endpoint, clitest.ExitOK, "~configmap")
	s.Stop()

	s.Expect("log", clitest.ExitOK, `3 2026-01-01T10:00:00Z unknown configmap/a -n default data.k: "one" → "two"`,
		"5 2026-01-01T12:00:00Z unknown configmap/b -n default deleted", `"three" → "four"`, "!compacted")
	s.Expect("ls -o name", clitest.ExitOK, "configmap/a", "~configmap/b")
	s.Expect("get cm/a", clitest.ExitOK, "k: four")
	s.Expect("get cm/a --revision=2", clitest.ExitOK, "k: one")
	s.Expect("get cm/a --at=2026-01-01T10:00:00Z", clitest.ExitOK, "k: two")
	s.Expect("get cm/a --at=2026-01-03T08:30:00Z", clitest.ExitOK, "k: two") // nothing was written since the full copy
	s.Expect("get cm/a --at=2025-12-31T00:00:00Z", clitest.ExitFailed, "outside the restorable window")
	s.Expect("get cm/a --revision=8", clitest.ExitFailed, "outside the restorable window")
	s.Expect("undelete cm/b", clitest.ExitOK, "k: brief", "!outdated")
	s.Expect("diff --revision=2 --to-revision=6", 1, "- k: one", "+ k: three")
	s.Expect("diff --at=2026-01-03T09:30:00Z --to-at=2026-01-01T09:30:00Z", 1, "- k: three", "+ k: one")
	s.Expect("diff --at=2026-01-03T09:30:00Z --to-revision=2", 1, "- k: three", "+ k: one")
	s.Expect("diff --to-revision=3 --to="+s.Location, 1, "- k: four", "+ k: two")
	if _, errs, code := clitest.Run(t, nil, "log", "--from="+s.Location); code != clitest.ExitFailed || !strings.Contains(errs, "set --backup-identity-file") {
		t.Errorf("without the key: exit code %d, %s", code, errs)
	}
}

// A command that does not mention a damaged object has not fetched it.
func TestContinuousBackupIsFetchedInPart(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Set("a", "one")
	s.Stop()
	s.Start(3)
	s.Set("a", "two")
	s.Set("b", "brief")
	s.Set("b", "")
	s.Stop()
	oldest, err := filepath.Glob(filepath.Join(s.Location, "*-full-*"))
	testaid.Must(t, err)
	testaid.Must(t, os.Truncate(oldest[0], 20))
	s.Expect("log", clitest.ExitOK, "the backup is damaged", "earlier changes were left out")
	s.Expect("log --since=2026-01-03T08:30:00Z", clitest.ExitOK, `"one" → "two"`, "!compacted", "!damaged")
	s.Expect("undelete cm/b --since=2026-01-03T08:30:00Z", clitest.ExitOK, "k: brief")
	s.Expect("diff --revision=3 --summary", clitest.ExitOK, "~configmap")
	s.Expect("get cm/a", clitest.ExitOK, "k: two")
	logs, err := filepath.Glob(filepath.Join(s.Location, "t*1-[lm]*"))
	testaid.Must(t, err)
	for _, file := range logs {
		testaid.Must(t, os.Truncate(file, 20))
	}
	s.Expect("get cm/a", clitest.ExitFailed, "the backup is damaged")
	s.Expect("get cm/a --revision=2", clitest.ExitOK, "k: one")
}

func TestContinuousBackupTimelinesAreHistory(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	restore := func(args ...string) {
		s.Stop()
		clitest.MustRun(t, append(args, "--force", "--data-dir="+s.Dir, s.Identity)...)
	}
	s.Start(1)
	s.Set("a", "one")
	s.Set("b", "brief")
	s.Set("b", "")
	restore("snapshot", "restore", s.Location)
	s.Start(2)
	s.Set("a", "two")
	s.Expect("log", clitest.ExitOK, "2 2026-01-01T09:00:00Z", `"one" → "two"`, "!left out")
	page := clitest.Visit(t, s.Location, s.Identity).Get("/object?key=/registry/configmaps/default/b")
	for _, want := range []string{"a continuous backup", "k: brief", "--from=" + s.Location, s.Identity} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
	s.Expect("undelete cm/b", clitest.ExitOK, "k: brief")
	s.Expect("diff --revision=3 --to-at=2026-01-02T08:30:00Z --summary", 1, "configmap/b", "~configmap/a")
	s.Expect("diff --revision=500", 2, "outside the restorable window")
	s.Expect("diff --revision=500 --from="+s.Endpoint, 2, "outside the restorable window", "name only that one")
	s.Expect("diff --at=2026-01-01T20:00:00Z", 1, "between timelines 1 and 2", "+ k: two")
	s.Expect("diff --at=2026-01-01T10:00:00Z", 1, "!between timelines", "+ k: two")

	restore("snapshot", "restore", s.Location, "--revision=3")
	s.Start(3)
	s.Stop()
	s.Expect("log", clitest.ExitOK, "--timeline=2", "!two")
	s.Expect("log --timeline=2", clitest.ExitOK, `"one" → "two"`, "!left out")
	s.Expect("get cm/a --at=2026-01-02T12:00:00Z", clitest.ExitOK, "k: two")
	s.Expect("log --timeline=9", clitest.ExitFailed, "keelson snapshot status")
	if _, errs, code := clitest.Run(t, nil, "log", "--timeline=1", "--from="+s.Dir); code != clitest.ExitUsage || !strings.Contains(errs, "continuous backup") {
		t.Errorf("--timeline for a data directory: exit code %d, %s", code, errs)
	}
}

func TestHistoryFollowsRollback(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Set("a", "one")
	s.Set("b", "brief")
	s.Set("b", "") // revision 4
	s.Set("a", "undone")
	for day := 2; day <= 3; day++ { // the second restore also abandons timeline 2
		s.Stop()
		clitest.MustRun(t, "snapshot", "restore", s.Location, "--revision=4", "--force", "--data-dir="+s.Dir, s.Identity)
		s.Start(day)
		s.Set("a", fmt.Sprint("day", day))
		s.Expect("log", clitest.ExitOK, "4 2026-01-01T11:00:00Z unknown configmap/b -n default deleted", fmt.Sprintf(`"one" → "day%d"`, day),
			`~"undone"`, "the part after revision 4 of timeline 1")
		s.Expect("undelete cm/b", clitest.ExitOK, "k: brief")
	}
	s.Expect("log --since=2026-01-01T10:30:00Z", clitest.ExitOK, "configmap/b -n default deleted", "~day2")
	s.Expect("diff --at=2026-01-01T12:30:00Z", 1, "- k: undone", "+ k: day3")
	s.Expect("diff --at=2026-01-01T12:30:00Z --from="+s.Endpoint, 2, "no revision known")
}

// Encrypted snapshots beside a continuous backup add the history that it no longer has.
func TestSnapshotsBesideContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Set("b", "brief")
	plain := filepath.Join(t.TempDir(), "plain.db")
	clitest.MustRun(t, "snapshot", "save", plain, "--endpoints="+s.Endpoint)
	s.Set("b", "")
	s.Stop()

	s.Location = t.TempDir()
	keys, err := agekey.Load(s.PublicKey, "")
	testaid.Must(t, err)
	data, err := os.ReadFile(plain)
	testaid.Must(t, err)
	var sealed strings.Builder
	testaid.Must(t, keys.Encrypt(&sealed, strings.NewReader(string(data))))
	testaid.Must(t, os.WriteFile(s.Location+"/keelson-0123456789abcdef-2-20260101T093000Z.db.age", []byte(sealed.String()), 0o600))
	s.Expect("get cm/b", clitest.ExitOK, "k: brief")
	s.Start(2)
	s.Stop()
	s.Expect("get cm/b", clitest.ExitFailed, "not found")
	s.Expect("get cm/b --revision=2", clitest.ExitOK, "k: brief")
	s.Expect("undelete cm/b", clitest.ExitOK, "k: brief", "!left out", "may be outdated", "changes after revision 2 are unknown")
}

// A snapshot has no times, and must not hide those that the continuous backup has for the same versions.
func TestSnapshotKeepsTimesOfContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Set("a", "one")
	s.Set("a", "two")
	s.Set("a", "")
	saved := filepath.Join(t.TempDir(), "keelson-0123456789abcdef-4-20260101T113000Z.db")
	clitest.MustRun(t, "snapshot", "save", saved, "--endpoints="+s.Endpoint)
	s.Expect("log --from="+saved, clitest.ExitOK, "4 2026-01-01T11:00:00Z", "!until")
	s.Set("b", "later")
	s.Expect("get cm/a --at=2026-01-01T10:30:00Z --from="+saved, clitest.ExitOK, "k: two", "!seems newer")
}

func TestHistoryWithoutOldKeyAdvisesSince(t *testing.T) {
	t.Parallel()
	old := newShippedStore(t, t.TempDir())
	old.Start(1)
	old.Set("a", "one")
	old.Stop()
	s := newShippedStore(t, old.Location)
	s.Dir = old.Dir
	s.Start(3)
	s.Set("a", "")
	s.Expect("undelete cm/a", clitest.ExitFailed, "no private key fits", "--since")
	s.Expect("undelete cm/a --since=2026-01-03T08:30:00Z", clitest.ExitOK, "k: one")
}

// Until its first write, a restored server does not contradict the changes that the restore undid.
func TestContinuousBackupAheadOfServer(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Set("a", "one")
	s.Set("a", "")
	saved := filepath.Join(t.TempDir(), "saved.db")
	clitest.MustRun(t, "snapshot", "save", saved, "--endpoints="+s.Endpoint)
	s.Set("a", "undone")
	s.Set("b", "undone")
	restored := newShippedStore(t, t.TempDir())
	clitest.MustRun(t, "snapshot", "restore", saved, "--bump-revision=0", "--data-dir="+restored.Dir)
	restored.Start(2)
	s.Expect("undelete cm/a --from="+restored.Endpoint, clitest.ExitOK, "k: one", "was left out: it has a higher revision", "!exist again")
	s.Expect("undelete cm/b --from="+restored.Endpoint, clitest.ExitFailed, "use it alone with --from", "!was not deleted")
	s.Expect("undelete cm/b", clitest.ExitOK, "k: undone")
}

// The restore abandons the end of the first timeline, so the two timelines are not one history.
func TestDiffAcrossRestoreToEarlierState(t *testing.T) {
	t.Parallel()
	p := newSite(t)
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
	t.Parallel()
	p := newSite(t)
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

// TestUndeleteFromPartOfContinuousBackup: undelete says so if it has not fetched what it would need.
func TestUndeleteFromPartOfContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"former"}}`)
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"last"}}`)
	s.Set("a", "brief")
	s.Set("a", "")
	s.Set("b", "stays")
	_, err := s.Compact(t.Context(), 6)
	testaid.Must(t, err)
	s.Stop()
	s.Start(3)
	s.Set("b", "changed")
	s.Expect("undelete pv/disk --revision=2", clitest.ExitOK, "may have been bound differently later")
	s.Expect("undelete cm/a --since=2026-01-03T08:30:00Z", clitest.ExitFailed, "may have it if you omit --since")
	s.Expect("undelete cm/a", clitest.ExitOK, "k: brief")
}

// TestEmptyBackupIsNotTheNewest: older releases made regular backups of an empty store.
func TestEmptyBackupIsNotTheNewest(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Save(dir, 1, 12)
	s.Set("/k", "precious")
	s.Save(dir, 2, 6)
	clitest.Finds(t, dir, "precious", "get", "/k")
}
