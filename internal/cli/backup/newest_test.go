package backup_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

const newerBackup = string(health.CodeNewerBackup)

// outrun leaves a site without data. Its continuous backup ends with the value "shipped", and its snapshots continue to "saved"
// and "last". flags apply to each start.
func (s *site) outrun(log string, flags ...string) {
	s.t.Helper()
	s.live("", "shipped", flags...)
	nodetest.AwaitShipped(s.t, log, s.revision)
	s.stop()
	s.live("shipped", "saved", append(flags, "--continuous-backup="+s.t.TempDir())...)
	s.next("saved", "last")
	s.stop()
	s.loseDisk()
}

// next is live for a running server.
func (s *site) next(old, value string) {
	s.t.Helper()
	s.swap(old, value)
	s.AwaitLog(fmt.Sprintf("-%d-20", s.revision))
}

// outlast makes more snapshots than a retention of 2 keeps, for longer than its grace period.
func (s *site) outlast(value string) {
	s.t.Helper()
	for range 4 {
		s.next(value, value)
	}
}

// snapshotsAt returns the snapshots in dir that have this revision.
func snapshotsAt(dir string, revision int64) []string {
	files, _ := filepath.Glob(fmt.Sprintf("%s/keelson-*-%d-*", dir, revision))
	return files
}

func truncate(t *testing.T, files []string) {
	t.Helper()
	if len(files) == 0 {
		t.Fatal("there is nothing to damage")
	}
	for _, file := range files {
		testaid.Must(t, os.Truncate(file, 40))
	}
}

// followNewer runs the restore that status advises.
func (s *site) followNewer(flags string) {
	s.t.Helper()
	out := clitest.Settles(s.t, clitest.ExitFailed, s.status()+"-o json", newerBackup, "!are lost")
	s.stop()
	shows(s.t, clitest.ExitOK, s.restore+flags+" --yes "+regexp.MustCompile(`run: keelson restore (.*?) \(it shows`).FindStringSubmatch(out)[1])
}

func TestStartupSkipsOnlyDamagedSnapshots(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		retention      string
		log, encrypted bool
	}{
		"beside a stale continuous backup": {retention: "2", log: true},
		"alone and encrypted":              {retention: "2s", encrypted: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.encrypted {
				tier.Full(t)
			}
			tier.Gate(t)
			t.Parallel()
			snapshots, log := t.TempDir(), t.TempDir()
			s := packagedSite(t, "a", snapshots, append(encryption(t, c.encrypted), "continuous-backup: "+log, "snapshot-retention: 100")...)
			s.outrun(log)
			flags, last := []string{"--snapshot-retention=" + c.retention}, s.revision
			if !c.log {
				flags = append(flags, "--continuous-backup=none")
			}
			truncate(t, snapshotsAt(snapshots, last))
			damaged := len(snapshotsAt(snapshots, last))

			s.live("saved", "new", flags...)
			s.outlast("new")
			clitest.Settles(t, clitest.ExitFailed, s.status()+"-o json", newerBackup, `"damaged": true`, snapshotsAt(snapshots, last)[damaged-1])
			if left := snapshotsAt(snapshots, last); len(left) != damaged || len(snapshotsAt(snapshots, last-2)) > 0 {
				t.Fatalf("retention must keep only the backups with missing writes, but has left %q of %d", left, damaged)
			}
			clitest.Settles(t, clitest.ExitOK, s.status()+"--acknowledge")
			testaid.Eventually(t, "the snapshots expire", func() bool { return len(snapshotsAt(snapshots, last)) == 0 })
			clitest.Settles(t, clitest.ExitOK, s.status())
		})
	}
}

// encryption returns the settings for a new key, if on is set.
func encryption(t *testing.T, on bool) []string {
	if !on {
		return nil
	}
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	file := t.TempDir() + "/key"
	testaid.Must(t, os.WriteFile(file, []byte(key.String()), 0o600))
	return []string{"backup-encrypt-to: " + key.Recipient().String(), "backup-identity-file: " + file}
}

// TestSnapshotDiskComesBack: the operator has acknowledged the restore before anyone knew of the newer snapshots.
func TestSnapshotDiskComesBack(t *testing.T) {
	t.Parallel()
	for _, datastore := range []string{"sqlite", "postgres"} {
		t.Run(datastore, func(t *testing.T) {
			before, after := "--datastore=sqlite", "--datastore=sqlite"
			if datastore == "postgres" {
				tier.Full(t)
				before, after = "--datastore="+pgtest.ForTest(t).URL("postgres"), "--datastore="+pgtest.ForTest(t).URL("postgres")
			}
			tier.Gate(t)
			t.Parallel()
			disk, log := t.TempDir()+"/disk", t.TempDir()
			s := packagedSite(t, "a", disk+"/snapshots", "continuous-backup: "+log, "snapshot-retention: 2")
			s.outrun(log, before)
			last := s.revision
			testaid.Must(t, os.Rename(disk, disk+".away"))
			testaid.Must(t, os.WriteFile(disk, nil, 0o600)) // the listing fails
			s.start(after, "--restore-origin=any")
			s.swap("shipped", "new")
			clitest.Settles(t, clitest.ExitFailed, s.status(), "found no data")
			clitest.Settles(t, clitest.ExitFailed, s.status()+"--acknowledge", "!found no data")
			s.stop()

			testaid.Must(t, os.Remove(disk))
			testaid.Must(t, os.Rename(disk+".away", disk))
			s.live("new", "new", after)
			s.outlast("new")
			s.followNewer(after)
			s.live("last", "back", after)
			clitest.Settles(t, clitest.ExitOK, s.status())
			testaid.Eventually(t, "the restored snapshot expires", func() bool {
				return datastore != "sqlite" || len(snapshotsAt(disk+"/snapshots", last)) == 0 // another location's last one stays
			})
		})
	}
}

func TestStartupWithDamagedContinuousBackup(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	snapshots, log := t.TempDir(), t.TempDir()
	s := packagedSite(t, "a", snapshots, "continuous-backup: "+log, "snapshot-retention: 100")
	s.live("", "saved")
	s.stop()
	s.start("--snapshot-dir=" + t.TempDir())
	for _, values := range [][2]string{{"saved", "shipped"}, {"shipped", "last"}} {
		s.swap(values[0], values[1])
		nodetest.AwaitShipped(t, log, s.revision)
	}
	s.stop()
	s.loseDisk()
	intact := t.TempDir()
	testaid.Must(t, os.CopyFS(intact, os.DirFS(log)))

	// The intact part has more than the snapshot, so the operator has to choose.
	objects, _ := filepath.Glob(log + "/*-log-*")
	truncate(t, objects[len(objects)-1:])
	s.refuses("the last revision before it that can be restored")

	fulls, _ := filepath.Glob(log + "/*-full-*")
	truncate(t, fulls)
	s.live("saved", "new")
	clitest.Settles(t, clitest.ExitFailed, s.status()+"-o json", newerBackup, `"timeline": 1`)
	for _, file := range append(fulls, objects...) {
		testaid.Must(t, os.Rename(filepath.Join(intact, filepath.Base(file)), file))
	}
	s.followNewer("")
	s.live("last", "back")
	clitest.Settles(t, clitest.ExitOK, s.status())
}

// TestStartupNeverSkipsUnreadableSnapshots: they may be sound, so the stale continuous backup must not take their place.
func TestStartupNeverSkipsUnreadableSnapshots(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	storage, log, env := s3test.Start(t, false), t.TempDir(), t.TempDir()+"/env"
	testaid.Must(t, os.WriteFile(env, []byte("AWS_ACCESS_KEY_ID="+s3test.AccessKey+"\nAWS_SECRET_ACCESS_KEY=s\nAWS_REGION=us-east-1\n"), 0o600))
	s := packagedSite(t, "a", "s3://"+s3test.Bucket+"/a", "continuous-backup: "+log, "snapshot-s3-endpoint: "+storage.URL, "snapshot-s3-env-file: "+env)
	s.outrun(log)
	fail := func(part string, status int) {
		storage.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
			hit := strings.Contains(r.URL.String(), part)
			if hit && status == http.StatusForbidden {
				s3test.Refuse(w, "AccessDenied")
			} else if hit {
				w.WriteHeader(status)
			}
			return hit
		})
	}
	for _, part := range []string{"list-type", "Z.db"} {
		fail(part, http.StatusForbidden)
		s.refuses("check the credentials")
	}

	fail("list-type", http.StatusServiceUnavailable)
	s.start()
	s.Says("trying again")
	clitest.Settles(t, clitest.ExitFailed, s.status(), "waits for its backup location", "s3://backups/a")
	fail("Z.db", http.StatusServiceUnavailable)
	s.Says("is throttling requests or is unavailable")
	clitest.Settles(t, clitest.ExitFailed, s.status(), "waits for its backup location", "is throttling")
	fail("nothing", 0)
	s.swap("last", "new")
	clitest.Settles(t, clitest.ExitFailed, s.status()+"-o json", `"restored"`, "!"+newerBackup)
}

func TestSnapshotsGoneForGood(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	snapshots, log := t.TempDir()+"/share", t.TempDir()
	s := packagedSite(t, "a", snapshots, "continuous-backup: "+log)
	s.live("", "shipped")
	nodetest.AwaitShipped(t, log, s.revision)
	s.stop()
	s.loseDisk()
	testaid.Must(t, os.RemoveAll(snapshots))
	testaid.Must(t, os.Symlink(snapshots, snapshots)) // even root cannot list a loop
	refusal := s.refuses("gone for good")
	shows(t, clitest.ExitFailed, s.restore+"--yes", snapshots)
	shows(t, clitest.ExitOK, s.restore+"--yes "+regexp.MustCompile(`run keelson restore ([^"]+)`).FindStringSubmatch(refusal)[1])
	s.start()
	s.swap("shipped", "new")
}

// TestWritesShippedAfterRestore: the old server was only cut off, and has shipped more before its replacement took over.
func TestWritesShippedAfterRestore(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	log, early := t.TempDir(), t.TempDir()
	old := newSite(t, "machine-name: a", "continuous-backup: "+log)
	old.start()
	old.swap("", "shipped")
	nodetest.AwaitShipped(t, log, old.revision)
	old.stop()
	testaid.Must(t, os.CopyFS(early, os.DirFS(log)))
	old.start()
	old.swap("shipped", "last")
	old.stop()

	s := newSite(t, "machine-name: b", "continuous-backup: "+log, "restore-if-empty: true", "restore-origin: any")
	s.start("--continuous-backup=" + early)
	s.swap("shipped", "new")
	s.stop()
	s.start()
	s.followNewer("")
	s.start()
	s.swap("last", "back")
}

func TestStartupNeedsKeyOfNewestSnapshot(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	snapshots, log := t.TempDir(), t.TempDir()
	s := packagedSite(t, "a", snapshots, "continuous-backup: "+log)
	s.live("", "shipped")
	nodetest.AwaitShipped(t, log, s.revision)
	s.stop()
	var keys []string
	for _, setting := range encryption(t, true) {
		keys = append(keys, "--"+strings.Replace(setting, ": ", "=", 1))
	}
	s.live("shipped", "sealed", append(keys, "--continuous-backup=none")...)
	s.stop()
	s.loseDisk()
	s.refuses("no private key fits")
	s.start(keys...)
	s.swap("sealed", "new")
}

// TestEarlierStateOnPurpose is the harmless twin: the operator has given up the later writes.
func TestEarlierStateOnPurpose(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	snapshots := t.TempDir()
	s := packagedSite(t, "a", snapshots, "snapshot-retention: 100")
	s.live("", "good")
	s.next("good", "bad")
	s.stop()
	bad := s.revision
	shows(t, clitest.ExitOK, s.restore+"--yes "+snapshotsAt(snapshots, bad-1)[0])
	s.live("good", "new", "--snapshot-retention=2")
	testaid.Eventually(t, "the later snapshots expire", func() bool { return len(snapshotsAt(snapshots, bad)) == 0 })
	clitest.Settles(t, clitest.ExitOK, s.status())
}

func TestRestoreWarnsOfUnlistedPurges(t *testing.T) {
	t.Parallel()
	storage, env := s3test.Start(t, false), t.TempDir()+"/env"
	testaid.Must(t, os.WriteFile(env, []byte("AWS_ACCESS_KEY_ID="+s3test.AccessKey+"\nAWS_SECRET_ACCESS_KEY=s\nAWS_REGION=us-east-1\n"), 0o600))
	s := packagedSite(t, "a", "s3://"+s3test.Bucket+"/a", "snapshot-s3-endpoint: "+storage.URL, "snapshot-s3-env-file: "+env)
	s.live("", "v")
	s.stop()
	shows(t, clitest.ExitOK, s.restore+"--dry-run", "!purge")
	storage.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		hidden := strings.HasSuffix(r.URL.Query().Get("prefix"), inventory.HiddenPrefix)
		if hidden {
			s3test.Refuse(w, "AccessDenied")
		}
		return hidden
	})
	shows(t, clitest.ExitOK, s.restore+"--dry-run", "purged values can return")
}
