package inspect_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

// purges runs a purge whose values may remain in the backups, but nowhere else.
func purges(t *testing.T, line string, texts ...string) {
	t.Helper()
	stdout, stderr, code := clitest.Run(t, nil, strings.Fields(line)...)
	inBackups := strings.Count(stderr, "The values expire with the backups")
	complete := code == clitest.ExitOK && strings.Contains(stdout, "Purged.")
	if !complete && inBackups == 0 || inBackups != strings.Count(stderr, "may still have") || !testaid.Shows(t, stdout+stderr, texts...) {
		t.Errorf("keelson %s: exit code %d, want %q:\n%s%s", line, code, texts, stdout, stderr)
	}
}

func TestPurgeNamesSetAsideData(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"member.before-keelson/wal/0.wal", "member.before-keelson-2/snap/db", "before-rejoin/keelson.db"} {
		w, s := withHistory(t)
		file := filepath.Join(w.Dir, "data", name)
		copied := regexp.MustCompile(`.*/data/[^/]*`).FindString(file)
		testaid.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		testaid.Must(t, os.WriteFile(file, []byte("…"+secretKey+leaked), 0o600))
		for _, value := range []string{leaked, "bmV3"} {
			putSecret(s, "shop/db", value)
			putSecret(s, "shop/later", value)
		}
		purge := "purge -n shop --yes --from=" + w.Endpoint + " secret/"
		if filepath.Base(copied) != "before-rejoin" {
			prints(t, clitest.ExitOK, purge+"later", "Purged.")
		}
		prints(t, clitest.ExitFailed, purge+"db", copied+" may still have", "delete it", "~Purged.")
		testaid.Must(t, os.RemoveAll(copied))
		prints(t, clitest.ExitOK, purge+"db", "Purged.")
	}
}

func TestPurgeNamesBackups(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	for _, encryption := range [][]string{nil, {"--backup-encrypt-to=" + key.Recipient().String()}} {
		daily, log := t.TempDir(), t.TempDir()
		flags := append(encryption, "--snapshot-dir="+daily, "--snapshot-retention=1000", "--continuous-backup-interval=100ms")
		w, s := withHistory(t, append(flags, "--snapshot-schedule=@every 1s", "--continuous-backup="+log)...)
		purge := "purge secret/db -n shop --yes --from=" + w.Endpoint
		putSecret(s, "shop/db", leaked)
		holder := snapshotOf(t, daily, 2)
		awaitFullCopy(t, log)
		putSecret(s, "shop/db", "bmV3")
		out := prints(t, clitest.ExitFailed, purge, filepath.Base(holder), "the continuous backup in "+log+" may still", "~Purged.")

		// The advice, with backups that continue meanwhile.
		w.Stop(syscall.SIGTERM)
		for _, name := range regexp.MustCompile(`keelson-\S+\.db(\.age)?`).FindAllString(out, -1) {
			testaid.Must(t, os.Remove(filepath.Join(daily, name)))
		}
		late, _ := filepath.Glob(daily + "/keelson-*-[23]-*") // one may have been in flight
		for _, path := range append(late, log) {
			testaid.Must(t, os.RemoveAll(path))
		}
		log = t.TempDir()
		w.Restart(t, append(flags, "--snapshot-schedule=@every 1s", "--continuous-backup="+log, "--history-retention=1h")...)
		awaitFullCopy(t, log)
		putSecret(s, "shop/other", "bmV3")
		snapshotOf(t, daily, 5)
		prints(t, clitest.ExitOK, purge, "Purged.")
		if found := filesWithLeak(t, daily); found != "" {
			t.Errorf("the value remains in:\n%s", found)
		}
	}
}

func awaitFullCopy(t *testing.T, dir string) {
	t.Helper()
	testaid.Eventually(t, "a full copy", func() bool {
		found, _ := filepath.Glob(dir + "/t*-full-*-p[0-9]")
		return len(found) > 0
	})
}

// TestPurgeReplacesSnapshot: whoever deletes the snapshots that a purge names still has one to restore.
func TestPurgeReplacesSnapshot(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	w, s := withHistory(t, "--snapshot-schedule=@every 1s", "--snapshot-dir="+backups)
	putSecret(s, "shop/db", leaked)
	snapshotOf(t, backups, 2)
	yearly := []string{"--history-retention=1h", "--snapshot-schedule=@yearly", "--snapshot-dir=" + backups, "--restore-if-empty"}
	w.Restart(t, yearly...)
	putSecret(s, "shop/db", "bmV3")
	purge := "purge secret/db --yes -n shop --from=" + w.Endpoint
	said := clitest.Prints(t, clitest.ExitFailed, purge, "the snapshot that the server makes now")
	snapshotOf(t, backups, 4)
	for _, name := range regexp.MustCompile(`keelson-\w+-\d+-\w+\.db`).FindAllString(said, -1) {
		testaid.Must(t, os.Remove(filepath.Join(backups, name)))
	}
	prints(t, clitest.ExitOK, purge, "Purged.")

	w.Stop(syscall.SIGTERM)
	testaid.Must(t, os.RemoveAll(w.Dir+"/data"))
	w.Restart(t, yearly...)
	prints(t, clitest.ExitOK, "get secret/db --show-secrets -n shop --from="+w.Endpoint, "bmV3")
}

// TestPurgeAfterLostSetting: a backup that the server has lost sight of may have the values.
func TestPurgeAfterLostSetting(t *testing.T) {
	t.Parallel()
	log := t.TempDir()
	w, s := withHistory(t, "--continuous-backup="+log)
	putSecret(s, "shop/db", leaked)
	nodetest.AwaitShipped(t, log, 2)
	putSecret(s, "shop/db", "bmV3")
	purge := "purge secret/db --yes -n shop --from=" + w.Endpoint
	w.Restart(t, "--history-retention=1h")
	prints(t, clitest.ExitFailed, purge, "the former --continuous-backup")
	w.Restart(t, "--history-retention=1h", "--continuous-backup=none")
	prints(t, clitest.ExitOK, purge, "Purged.")
}
