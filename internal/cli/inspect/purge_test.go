package inspect_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

const leaked, secretKey = "TEVBS0VELVZBTFVF", "/registry/secrets/shop/db"

// withHistory starts a server with a history.
func withHistory(t *testing.T, args ...string) (*clitest.Server, *clitest.Store) {
	t.Helper()
	w := clitest.NewServer(t, append(args, "--history-retention=1h")...)
	return w, &clitest.Store{T: t, Client: clitest.Connect(t, w.Endpoint), Endpoint: w.Endpoint}
}

func putSecret(s *clitest.Store, name, value string) {
	s.T.Helper()
	s.Object("/registry/secrets/"+name, "v1", "Secret", "", fmt.Sprintf(`,"data":{"a":%q}`, value))
}

func filesWithLeak(t *testing.T, dir string) (names string) {
	t.Helper()
	testaid.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(leaked)) {
			names += path + "\n"
		}
		return nil
	}))
	return names
}

func TestPurge(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	w, s := withHistory(t, "--continuous-backup="+backups+"/log", "--continuous-backup-retention=48h",
		"--snapshot-schedule=@every 1h", "--snapshot-retention=5", "--snapshot-dir="+backups)
	from := " -n shop --from=" + w.Endpoint
	for _, name := range []string{"shop/db", "shop/gone", "shop/db2", "other/db"} { // revisions 2 to 5
		putSecret(s, name, leaked)
	}
	for _, name := range []string{"shop/db", "shop/db2", "other/db"} {
		putSecret(s, name, "bmV3")
	}
	s.Remove("/registry/secrets/shop/gone") // revision 9

	prints(t, clitest.ExitOK, "purge secret db gone --dry-run"+from, "secret/db -n shop: 1 past version; the current version stays", "cannot be undeleted",
		backups+"/log, where they expire in about 3 days", backups+", where they expire in about 5 h", "watch cache", "last-applied")
	prints(t, clitest.ExitUsage, "purge secret/db"+from, "add --yes")
	prints(t, clitest.ExitUsage, "purge --yes"+from, "name an object")
	prints(t, clitest.ExitUsage, "purge secrets -l a=b --yes"+from, "does not select by labels")
	prints(t, clitest.ExitUsage, "purge secrets --yes --from="+w.Dir+"/data", "needs a running server")
	for _, typo := range []string{
		"secret db typo -n shop", "secret/db", "secrets", "secret/typo -A", "/wrong/", "secret/db -n shop --etcd-prefix=/x",
	} {
		prints(t, clitest.ExitFailed, "purge --yes --from="+w.Endpoint+" "+typo, "not found", "~Purged", "~recorded")
	}
	prints(t, clitest.ExitOK, "purge secret/typo --yes --ignore-not-found"+from, "Purged.")
	prints(t, clitest.ExitOK, "get secret/db --show-secrets --revision=5"+from, leaked)

	for range 2 {
		purges(t, "purge secret db gone --yes"+from)
	}
	prints(t, clitest.ExitOK, "log secrets"+from, "1 version purged", "the version before it was purged", "deleted")
	prints(t, clitest.ExitFailed, "get secret/db --show-secrets --revision=5"+from, "were purged", "~"+leaked)
	prints(t, clitest.ExitUsage, "diff secret/db --revision=5"+from, "were purged")
	prints(t, clitest.ExitFailed, "undelete secret/gone"+from, "were purged", "~"+leaked)
	prints(t, clitest.ExitUsage, "undo secret/db --revision=5"+from, "were purged", "~delete ")
	prints(t, clitest.ExitOK, "get secret/db -A -o yaml --show-secrets --revision=7"+from, leaked)
	prints(t, clitest.ExitUsage, "purge secret/db -A --yes"+from, "either -n or -A")
	prints(t, clitest.ExitUsage, "purge secret/db --namespace= --yes --from="+w.Endpoint, "--namespace is empty")
	purges(t, "purge secret/db -A --yes --from="+w.Endpoint, "secret/db -n other: 1 past version")
	prints(t, clitest.ExitFailed, "get secret/db -A -o yaml --show-secrets --revision=7"+from, "~"+leaked)

	// The version that was current stays once it is past.
	putSecret(s, "shop/db", "bGF0ZXI=")
	s.CompactAll()
	w.Stop(syscall.SIGKILL)
	w.Restart(t, "--history-retention=1h")
	prints(t, clitest.ExitOK, "get secret/db --show-secrets --revision=9"+from, "bmV3")
	prints(t, clitest.ExitOK, "get secret/db2 --show-secrets --revision=5"+from, leaked)
}

func TestPurgeNeedsWritePermission(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	for _, value := range []string{leaked, "new"} {
		for _, key := range []string{"/app/a", "/shared/a", "/other/a"} {
			s.Set(key, value)
		}
	}
	clitest.AddUsers(t, s.Client)
	app, root := " --yes --user=app:secret --from="+w.Endpoint, " --revision=4 --user=root:secret --from="+w.Endpoint
	for _, keys := range []string{"/shared/a", "/app/a /shared/a", "/"} {
		prints(t, clitest.ExitFailed, "purge "+keys+app, "needs write permission")
	}
	prints(t, clitest.ExitOK, "get /app/a"+root, leaked)
	prints(t, clitest.ExitOK, "purge /app/ /other/a"+app, "Purged.", "name cannot be checked")
	prints(t, clitest.ExitFailed, "get /app/a /other/a"+root, "/app/a is left out", "/other/a is left out")
	prints(t, clitest.ExitOK, "get /shared/a"+root, leaked)
}

// TestPurgeCopies: the copies that restores have set aside lose the values, and can still be restored.
func TestPurgeCopies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ restore, kept string }{
		"directory":                      {"restore --yes ", "before-restore-7"},
		"snapshot with higher revisions": {"snapshot restore --force ", "before-restore-7.db"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, s := withHistory(t)
			data, from := w.Dir+"/data", " -n shop --from="+w.Endpoint
			putSecret(s, "shop/same", "c2FtZQ==")
			backup := s.Save(t.TempDir(), 2, 1)
			putSecret(s, "shop/db", leaked)
			putSecret(s, "shop/db", leaked)
			s.CompactAll()
			putSecret(s, "shop/db", leaked)
			s.Set("/only-in-copy", "precious")
			w.Stop(syscall.SIGKILL)
			prints(t, clitest.ExitOK, c.restore+backup+" --data-dir="+data)
			damaged := filepath.Join(data, "before-restore-1.db")
			testaid.Must(t, os.WriteFile(damaged, []byte(leaked), 0o600))
			if found := filesWithLeak(t, data); !testaid.Shows(t, found, c.kept) {
				t.Fatalf("before the purge, the value is only in:\n%s", found)
			}
			w.Restart(t, "--history-retention=1h")
			putSecret(s, "shop/db", "bmV3")

			prints(t, clitest.ExitFailed, "purge secrets --yes"+from, damaged+" may still have purged values", "and delete it.", "~"+c.kept)
			clitest.Settles(t, clitest.ExitOK, w.Status, damaged)
			testaid.Must(t, os.Remove(damaged))
			clitest.Settles(t, clitest.ExitOK, w.Status, "~purged")
			w.Stop(syscall.SIGTERM)
			if found := filesWithLeak(t, data); found != "" {
				t.Errorf("the value remains in:\n%s", found)
			}
			kept := filepath.Join(data, c.kept)
			prints(t, clitest.ExitFailed, "get secret/db -n shop --show-secrets --revision=3 --from="+kept, "~"+leaked)
			prints(t, clitest.ExitOK, "restore --yes "+kept+" --data-dir="+data)
			prints(t, clitest.ExitOK, "get /only-in-copy --from="+data, "precious")
			prints(t, clitest.ExitOK, "get secrets -n shop -o yaml --show-secrets --from="+data, "c2FtZQ==", "bmV3")
			prints(t, clitest.ExitOK, "get secret/same -n shop --revision=2 --from="+data)
			prints(t, clitest.ExitOK, "check --data-dir="+data)
			w.Restart(t, "--history-retention=1h")
			prints(t, clitest.ExitOK, "purge /only-in-copy --yes --from="+w.Endpoint)
			clitest.Settles(t, clitest.ExitOK, w.Status, "~current again")
		})
	}
}

// TestPurgeSparesUnlistedObjects: a copy loses only the objects that the plan lists or the user names.
func TestPurgeSparesUnlistedObjects(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	data, from := w.Dir+"/data", " --from="+w.Endpoint
	putSecret(s, "shop/gone", leaked)
	backup := s.Save(t.TempDir(), 2, 1)
	putSecret(s, "shop/unlisted", leaked)
	putSecret(s, "shop/unlisted", "b25seQ==")
	w.Stop(syscall.SIGTERM)
	prints(t, clitest.ExitOK, "restore --yes "+backup+" --data-dir="+data)
	w.Restart(t, "--history-retention=1h")
	s.Remove("/registry/secrets/shop/gone")

	prints(t, clitest.ExitFailed, "purge secrets -A --yes"+from, "1 selected object that the store lacks", "shop/unlisted")
	if found := filesWithLeak(t, data); found != "" {
		t.Errorf("the value remains in:\n%s", found)
	}
	s.Set("/tenant/a", "")
	prints(t, clitest.ExitOK, "purge /tenant/a --yes"+from, "Purged.", "~unlisted") // the pending purge is another's
	clitest.Settles(t, clitest.ExitOK, w.Status, "shop/unlisted")
	inCopy := "get secrets -A -o yaml --show-secrets --from=" + data + "/before-restore-4"
	prints(t, clitest.ExitOK, inCopy, "b25seQ==", "~gone")
	prints(t, clitest.ExitOK, "purge secret/unlisted -n shop --ignore-not-found --yes"+from, "Purged.")
	prints(t, clitest.ExitOK, inCopy, "~b25seQ==")
}

// TestPurgeSurvivesRestore: past versions stay purged, and the restore warns of those that become current again.
func TestPurgeSurvivesRestore(t *testing.T) {
	t.Parallel()
	for _, restore := range []string{"restore --yes SNAPSHOT", "restore --yes LOG --revision=5", "snapshot restore --force LOG --revision=5"} {
		t.Run(restore, func(t *testing.T) {
			t.Parallel()
			log := t.TempDir()
			w, s := withHistory(t, "--continuous-backup="+log)
			data, from := w.Dir+"/data", " -n shop --from="+w.Endpoint
			putSecret(s, "shop/db", "Zmlyc3Q=")
			prints(t, clitest.ExitOK, "purge secret/db --yes"+from) // the backup has an earlier purge of the same key
			nodetest.AwaitShipped(t, log, 3)
			putSecret(s, "shop/db", leaked)
			putSecret(s, "shop/db", "YmFjaw==")
			nodetest.AwaitShipped(t, log, 5)
			restore := strings.NewReplacer("SNAPSHOT", s.Save(t.TempDir(), 5, 1), "LOG", log).Replace(restore)
			putSecret(s, "shop/db", "bmV3")
			prints(t, clitest.ExitFailed, "purge secret/db --yes"+from, "the continuous backup in "+log+" may still")
			w.Stop(syscall.SIGTERM)
			for range 2 {
				prints(t, clitest.ExitOK, restore+" --data-dir="+data, "a purge of /registry/secrets/shop/db", "purge them again")
			}
			if found := filesWithLeak(t, data); found != "" {
				t.Errorf("the value is back in:\n%s", found)
			}
			prints(t, clitest.ExitOK, "check --data-dir="+data)
			w.Restart(t, "--history-retention=1h", "--continuous-backup=none")
			prints(t, clitest.ExitFailed, "get secret/db --revision=4"+from, "were purged")
			clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)
			prints(t, clitest.ExitFailed, "purge secret/db --yes"+from, "nothing was changed", "--keep-current")
			s.Remove(secretKey)
			prints(t, clitest.ExitOK, "undelete secret/db --show-secrets"+from, "a purged value")

			putSecret(s, "shop/db", "bmV3")
			s.CompactAll()
			clitest.Settles(t, clitest.ExitFailed, w.Status, "have returned in "+secretKey, "keelson purge "+secretKey)
			prints(t, clitest.ExitOK, "get secret/db --show-secrets --revision=5"+from, "YmFjaw==")
			prints(t, clitest.ExitOK, "purge "+secretKey+" --yes --from="+w.Endpoint, "Purged.")
			prints(t, clitest.ExitFailed, "get secret/db --revision=5"+from, "were purged")
			clitest.Settles(t, clitest.ExitOK, w.Status, "~"+secretKey)
		})
	}
}

// TestPurgeLimits: only the root role may purge at any rate, and record any number of purges.
func TestPurgeLimits(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	s.Set("/app/a", "")
	s.Set("/app/b", "")
	s.Set(purge.Prefix+"filler", strings.Repeat("x", 1<<20-200))
	clitest.AddUsers(t, s.Client)
	app, root := " --yes --user=app:secret --from="+w.Endpoint, " --yes --user=root:secret --from="+w.Endpoint
	for range 10 {
		prints(t, clitest.ExitOK, "purge /app/a"+app)
	}
	prints(t, clitest.ExitFailed, "purge /app/a"+app, "nothing was changed", "10 times an hour")
	prints(t, clitest.ExitFailed, "purge /app/b"+app, "too many purges are recorded")
	prints(t, clitest.ExitOK, "purge /app/b"+root, "Purged.")
}
