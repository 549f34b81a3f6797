package cmd

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/embed"
)

// shippedStore is a server with an encrypted continuous backup, and a clock that the test sets.
type shippedStore struct {
	kubeStore
	location, publicKey, identity string
	clock                         atomic.Int64
}

func newShippedStore(t *testing.T, location string) *shippedStore {
	dir := shortDir(t)
	key, err := age.GenerateX25519Identity()
	must(t, err)
	must(t, os.WriteFile(dir+"/key", []byte(key.String()), 0o600))
	return &shippedStore{
		kubeStore: kubeStore{t: t, dir: dir + "/data", endpoint: "unix://" + dir + "/k.sock"},
		location:  location, publicKey: key.Recipient().String(), identity: "--backup-identity-file=" + dir + "/key",
	}
}

// start starts the server at 08:00 on a day of January 2026, and waits for that day's full copy.
func (s *shippedStore) start(day int) {
	t, morning := s.t, time.Date(2026, 1, day, 8, 0, 0, 0, time.UTC)
	s.clock.Store(morning.Unix())
	var err error
	s.server, err = embed.Start(t.Context(), embed.Config{
		DataDir: s.dir, ListenClientURLs: []string{s.endpoint}, Logger: testaid.NoLog(), Now: func() time.Time { return time.Unix(s.clock.Load(), 0) },
		Backup: embed.BackupConfig{Continuous: s.location, EncryptTo: s.publicKey, ContinuousInterval: 10 * time.Millisecond},
	})
	must(t, err)
	t.Cleanup(s.stop)
	s.Client = connect(t, s.endpoint)
	s.await(func(last continuous.Timeline) bool {
		return len(last.FullCopies) > 0 && last.FullCopies[len(last.FullCopies)-1].Time.Equal(morning)
	})
}

func (s *shippedStore) await(done func(last continuous.Timeline) bool) {
	bucket, err := continuous.NewBucket(s.location, backup.S3Options{})
	must(s.t, err)
	testaid.Eventually(s.t, "the backup is current", func() bool {
		b, err := continuous.Open(s.t.Context(), bucket, agekey.Keys{})
		if err != nil {
			return false
		}
		all, err := b.Timelines(s.t.Context())
		return err == nil && done(all[len(all)-1])
	})
}

// set writes a ConfigMap an hour later, or deletes it if value is empty. It waits until that is shipped.
func (s *shippedStore) set(name, value string) {
	s.clock.Add(3600)
	if key := "/registry/configmaps/default/" + name; value == "" {
		s.remove(key)
	} else {
		s.object(key, "v1", "ConfigMap", "", fmt.Sprintf(`,"data":{"k":%q}`, value))
	}
	resp, err := s.Get(s.t.Context(), "any")
	must(s.t, err)
	s.await(func(last continuous.Timeline) bool { return last.Newest.Revision == resp.Header.Revision })
}

// expect runs a command on the backup. Each text must be in its output, or not if it begins with "!".
func (s *shippedStore) expect(args string, wantCode int, texts ...string) {
	s.t.Helper()
	out, errs, code := keelson(s.t, nil, append(strings.Fields(args), "--from="+s.location, s.identity)...)
	all := strings.Join(strings.Fields(out+errs), " ")
	if code != wantCode || !testaid.Shows(s.t, all, texts...) {
		s.t.Errorf("keelson %s: want exit code %d and %q, got %d\n%s%s", args, wantCode, texts, code, out, errs)
	}
}

// twoDays writes the revisions 2 to 5 on the first day, and 6 and 7 on the third.
func (s *shippedStore) twoDays() {
	s.start(1)
	s.set("a", "one")
	s.set("a", "two")
	s.set("b", "brief")
	s.set("b", "")
	s.stop()
	s.start(3)
	s.set("a", "three")
	s.set("a", "four")
}

func TestContinuousBackupIsHistory(t *testing.T) {
	storage := s3mem.New()
	must(t, storage.CreateBucket("backups"))
	s3 := httptest.NewServer(gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(s3.Close)
	for name, value := range map[string]string{"AWS_ENDPOINT_URL_S3": s3.URL, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"} {
		t.Setenv(name, value)
	}
	s := newShippedStore(t, "s3://backups/site-17")
	s.twoDays()
	s.expect("log cm/a --from="+s.endpoint, exitOK, "2 2026-01-01T09:00:00Z", "7 2026-01-03T10:00:00Z", "!left out")
	s.expect("diff --summary --to="+s.endpoint, exitOK, "~configmap")
	s.stop()

	s.expect("log", exitOK, `3 2026-01-01T10:00:00Z unknown configmap/a -n default data.k: "one" → "two"`,
		"5 2026-01-01T12:00:00Z unknown configmap/b -n default deleted", `"three" → "four"`, "!compacted")
	s.expect("ls -o name", exitOK, "configmap/a", "~configmap/b")
	s.expect("get cm/a", exitOK, "k: four")
	s.expect("get cm/a --revision=2", exitOK, "k: one")
	s.expect("get cm/a --at=2026-01-01T10:00:00Z", exitOK, "k: two")
	s.expect("get cm/a --at=2026-01-03T08:30:00Z", exitOK, "k: two") // nothing was written since the full copy
	s.expect("get cm/a --at=2025-12-31T00:00:00Z", exitFailed, "outside the restorable window")
	s.expect("get cm/a --revision=8", exitFailed, "outside the restorable window")
	s.expect("undelete cm/b", exitOK, "k: brief", "!outdated")
	s.expect("diff --revision=2 --to-revision=6", 1, "- k: one", "+ k: three")
	s.expect("diff --at=2026-01-03T09:30:00Z --to-at=2026-01-01T09:30:00Z", 1, "- k: three", "+ k: one")
	s.expect("diff --at=2026-01-03T09:30:00Z --to-revision=2", 1, "- k: three", "+ k: one")
	s.expect("diff --to-revision=3 --to="+s.location, 1, "- k: four", "+ k: two")
	if _, errs, code := keelson(t, nil, "log", "--from="+s.location); code != exitFailed || !strings.Contains(errs, "set --backup-identity-file") {
		t.Errorf("without the key: exit code %d, %s", code, errs)
	}
}

// A command that does not mention a damaged object has not fetched it.
func TestContinuousBackupIsFetchedInPart(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.set("a", "one")
	s.stop()
	s.start(3)
	s.set("a", "two")
	s.set("b", "brief")
	s.set("b", "")
	s.stop()
	oldest, err := filepath.Glob(filepath.Join(s.location, "*-full-*"))
	must(t, err)
	must(t, os.Truncate(oldest[0], 20))
	s.expect("log", exitOK, "the backup is damaged", "earlier changes were left out")
	s.expect("log --since=2026-01-03T08:30:00Z", exitOK, `"one" → "two"`, "!compacted", "!damaged")
	s.expect("undelete cm/b --since=2026-01-03T08:30:00Z", exitOK, "k: brief")
	s.expect("diff --revision=3 --summary", exitOK, "~configmap")
	s.expect("get cm/a", exitOK, "k: two")
	logs, err := filepath.Glob(filepath.Join(s.location, "t*1-[lm]*"))
	must(t, err)
	for _, file := range logs {
		must(t, os.Truncate(file, 20))
	}
	s.expect("get cm/a", exitFailed, "the backup is damaged")
	s.expect("get cm/a --revision=2", exitOK, "k: one")
}

func TestContinuousBackupTimelinesAreHistory(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	restore := func(args ...string) {
		s.stop()
		mustRun(t, append(args, "--force", "--data-dir="+s.dir, s.identity)...)
	}
	s.start(1)
	s.set("a", "one")
	s.set("b", "brief")
	s.set("b", "")
	restore("snapshot", "restore", s.location)
	s.start(2)
	s.set("a", "two")
	s.expect("log", exitOK, "2 2026-01-01T09:00:00Z", `"one" → "two"`, "!left out")
	page := visit(t, s.location, s.identity).get("/object?key=/registry/configmaps/default/b")
	for _, want := range []string{"a continuous backup", "k: brief", "--from=" + s.location, s.identity} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
	s.expect("undelete cm/b", exitOK, "k: brief")
	s.expect("diff --revision=3 --to-at=2026-01-02T08:30:00Z --summary", 1, "configmap/b", "~configmap/a")
	s.expect("diff --revision=500", 2, "outside the restorable window")
	s.expect("diff --revision=500 --from="+s.endpoint, 1, "warning", "outside the restorable window")
	s.expect("diff --at=2026-01-01T20:00:00Z", 1, "between timelines 1 and 2", "+ k: two")
	s.expect("diff --at=2026-01-01T10:00:00Z", 1, "!between timelines", "+ k: two")

	restore("snapshot", "restore", s.location, "--revision=3")
	s.start(3)
	s.stop()
	s.expect("log", exitOK, "--timeline=2", "!two")
	s.expect("log --timeline=2", exitOK, `"one" → "two"`, "!left out")
	s.expect("get cm/a --at=2026-01-02T12:00:00Z", exitOK, "k: two")
	s.expect("log --timeline=9", exitFailed, "keelson snapshot status")
	if _, errs, code := keelson(t, nil, "log", "--timeline=1", "--from="+s.dir); code != exitUsage || !strings.Contains(errs, "continuous backup") {
		t.Errorf("--timeline for a data directory: exit code %d, %s", code, errs)
	}
}

func TestHistoryFollowsRollback(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.set("a", "one")
	s.set("b", "brief")
	s.set("b", "") // revision 4
	s.set("a", "undone")
	for day := 2; day <= 3; day++ { // the second restore also abandons timeline 2
		s.stop()
		mustRun(t, "snapshot", "restore", s.location, "--revision=4", "--force", "--data-dir="+s.dir, s.identity)
		s.start(day)
		s.set("a", fmt.Sprint("day", day))
		s.expect("log", exitOK, "4 2026-01-01T11:00:00Z unknown configmap/b -n default deleted", fmt.Sprintf(`"one" → "day%d"`, day),
			`!"undone"`, "the part after revision 4 of timeline 1")
		s.expect("undelete cm/b", exitOK, "k: brief")
	}
	s.expect("log --since=2026-01-01T10:30:00Z", exitOK, "configmap/b -n default deleted", "~day2")
	s.expect("diff --at=2026-01-01T12:30:00Z", 1, "- k: undone", "+ k: day3")
	s.expect("diff --at=2026-01-01T12:30:00Z --from="+s.endpoint, 2, "no revision known")
}

// Encrypted snapshots beside a continuous backup add the history that it no longer has.
func TestSnapshotsBesideContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.set("b", "brief")
	plain := filepath.Join(t.TempDir(), "plain.db")
	mustRun(t, "snapshot", "save", plain, "--endpoints="+s.endpoint)
	s.set("b", "")
	s.stop()

	s.location = t.TempDir()
	keys, err := agekey.Load(s.publicKey, "")
	must(t, err)
	data, err := os.ReadFile(plain)
	must(t, err)
	var sealed strings.Builder
	must(t, keys.Encrypt(&sealed, strings.NewReader(string(data))))
	must(t, os.WriteFile(s.location+"/keelson-0123456789abcdef-2-20260101T093000Z.db.age", []byte(sealed.String()), 0o600))
	s.expect("get cm/b", exitOK, "k: brief")
	s.start(2)
	s.stop()
	s.expect("get cm/b", exitFailed, "not found")
	s.expect("get cm/b --revision=2", exitOK, "k: brief")
	s.expect("undelete cm/b", exitOK, "k: brief", "!left out", "may be outdated", "changes after revision 2 are unknown")
}

// A snapshot has no times, and must not hide those that the continuous backup has for the same versions.
func TestSnapshotKeepsTimesOfContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.set("a", "one")
	s.set("a", "two")
	s.set("a", "")
	saved := filepath.Join(t.TempDir(), "keelson-0123456789abcdef-4-20260101T113000Z.db")
	mustRun(t, "snapshot", "save", saved, "--endpoints="+s.endpoint)
	s.expect("log --from="+saved, exitOK, "4 2026-01-01T11:00:00Z", "!until")
	s.set("b", "later")
	s.expect("get cm/a --at=2026-01-01T10:30:00Z --from="+saved, exitOK, "k: two", "!seems newer")
}

func TestHistoryWithoutOldKeyAdvisesSince(t *testing.T) {
	t.Parallel()
	old := newShippedStore(t, t.TempDir())
	old.start(1)
	old.set("a", "one")
	old.stop()
	s := newShippedStore(t, old.location)
	s.dir = old.dir
	s.start(3)
	s.set("a", "")
	s.expect("undelete cm/a", exitFailed, "no private key fits", "--since")
	s.expect("undelete cm/a --since=2026-01-03T08:30:00Z", exitOK, "k: one")
}

// Until its first write, a restored server does not contradict the changes that the restore undid.
func TestContinuousBackupAheadOfServer(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.set("a", "one")
	s.set("a", "")
	saved := filepath.Join(t.TempDir(), "saved.db")
	mustRun(t, "snapshot", "save", saved, "--endpoints="+s.endpoint)
	s.set("a", "undone")
	s.set("b", "undone")
	restored := newShippedStore(t, t.TempDir())
	mustRun(t, "snapshot", "restore", saved, "--bump-revision=0", "--data-dir="+restored.dir)
	restored.start(2)
	s.expect("undelete cm/a --from="+restored.endpoint, exitOK, "k: one", "was left out: it has a higher revision", "!exist again")
	s.expect("undelete cm/b --from="+restored.endpoint, exitFailed, "use it alone with --from", "!was not deleted")
	s.expect("undelete cm/b", exitOK, "k: undone")
}
