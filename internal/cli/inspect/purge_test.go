package inspect_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

const leaked = "TEVBS0VELVZBTFVF"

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
		backups+"/log, where they expire in about 3 days", backups+", where they expire in about 5 h")
	prints(t, clitest.ExitUsage, "purge secret/db"+from, "add --yes")
	prints(t, clitest.ExitUsage, "purge --yes"+from, "name an object")
	prints(t, clitest.ExitUsage, "purge secrets -l a=b --yes"+from, "does not select by labels")
	prints(t, clitest.ExitUsage, "purge secrets --yes --from="+w.Dir+"/data", "needs a running server")
	prints(t, clitest.ExitOK, "purge secret/typo --yes"+from, "check the name")
	prints(t, clitest.ExitOK, "get secret/db --show-secrets --revision=5"+from, leaked)

	prints(t, clitest.ExitOK, "purge secret db gone --yes"+from, "Purged.")
	prints(t, clitest.ExitOK, "log secrets"+from, "1 version purged", "the version before it was purged", "deleted")
	prints(t, clitest.ExitFailed, "get secret/db --show-secrets --revision=5"+from, "were purged", "~"+leaked)
	prints(t, clitest.ExitUsage, "diff secret/db --revision=5"+from, "were purged")
	prints(t, clitest.ExitFailed, "undelete secret/gone"+from, "were purged", "~"+leaked)
	prints(t, clitest.ExitUsage, "undo secret/db --revision=5"+from, "were purged", "~delete ")
	prints(t, clitest.ExitOK, "get secret/db -A -o yaml --show-secrets --revision=7"+from, leaked)
	prints(t, clitest.ExitUsage, "purge secret/db -A --yes"+from, "either -n or -A")
	prints(t, clitest.ExitUsage, "purge secret/db --namespace= --yes --from="+w.Endpoint, "--namespace is empty")
	prints(t, clitest.ExitOK, "purge secret/db -A --yes --from="+w.Endpoint, "secret/db -n other: 1 past version")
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
	prints(t, clitest.ExitOK, "purge /app/ /other/a"+app, "Purged.")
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

			prints(t, clitest.ExitFailed, "purge secrets --yes"+from, damaged+" may still have purged values", "Delete that copy.", "~"+c.kept)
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
			prints(t, clitest.ExitOK, "get secrets -n shop -o name --from="+data, "secret/same", "~secret/db")
			prints(t, clitest.ExitOK, "check --data-dir="+data)
		})
	}
}
