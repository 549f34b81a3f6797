package inspect_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// snapshotOf waits for a scheduled snapshot with a revision.
func snapshotOf(t *testing.T, dir string, revision int) string {
	t.Helper()
	var found []string
	testaid.Eventually(t, "a snapshot", func() bool {
		found, _ = filepath.Glob(fmt.Sprintf("%s/keelson-*-%d-*", dir, revision))
		return len(found) > 0
	})
	return found[0]
}

// TestPurgeMasksBackups: without a history, undelete and undo turn to the snapshots at once.
func TestPurgeMasksBackups(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	backups := t.TempDir()
	w := clitest.NewServer(t, "--snapshot-schedule=@every 1s", "--snapshot-retention=1000", "--snapshot-dir="+backups)
	s, from := &clitest.Store{T: t, Client: clitest.Connect(t, w.Endpoint), Endpoint: w.Endpoint}, " -n shop --from="+w.Endpoint
	putSecret(s, "shop/db", leaked)
	putSecret(s, "shop/other", "a2VwdA==")
	snapshotOf(t, backups, 3)
	s.Remove(secretKey)
	s.Remove("/registry/secrets/shop/other")
	purges(t, "purge secret/db --yes"+from)
	written := func() (times []time.Time) {
		records, _ := filepath.Glob(backups + "/.*.purge-*")
		for _, name := range append(records, filepath.Join(w.Dir, "data", layout.Purges)) {
			info, err := os.Stat(name)
			testaid.Must(t, err)
			times = append(times, info.ModTime())
		}
		return times
	}
	first := written()
	_, err := s.Delete(t.Context(), "", clientv3.WithFromKey())
	testaid.Must(t, err)
	s.CompactAll()
	snapshotOf(t, backups, 8)
	check := func(from string) {
		prints(t, clitest.ExitFailed, "undelete secret/db --show-secrets"+from, "were purged", "~"+leaked)
		prints(t, clitest.ExitOK, "undelete secret/other --show-secrets"+from, "a2VwdA==")
	}
	check(from)
	prints(t, clitest.ExitUsage, "undo secret/db --revision=3"+from, "were purged")
	w.Stop(syscall.SIGTERM)
	if last := written(); len(first) != 2 || !slices.Equal(first, last) {
		t.Errorf("the two records were written at %v, and then at %v", first, last)
	}
	prints(t, clitest.ExitOK, "get secret/db -n shop --from="+snapshotOf(t, backups, 3), "were purged later")
	check(" -n shop --from=" + backups)
	check(" -n shop --from=" + w.Dir + "/data --from=" + backups)
}

// TestPurgeBesideBackups loses the data, so that only the encrypted record beside the snapshots is left.
func TestPurgeBesideBackups(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backups, identity := t.TempDir(), filepath.Join(t.TempDir(), "key")
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(identity, []byte(key.String()), 0o600))
	dir, public, private := "--snapshot-dir="+backups, "--backup-encrypt-to="+key.Recipient().String(), "--backup-identity-file="+identity
	w, s := withHistory(t, dir, public, "--snapshot-schedule=@every 1s")
	data, image := w.Dir+"/data", t.TempDir()+"/image"
	start := func(flags ...string) { w.Restart(t, append(flags, dir, public, "--snapshot-schedule=@yearly")...) }
	lose := func() {
		w.Stop(syscall.SIGKILL)
		testaid.Must(t, os.RemoveAll(data))
	}
	putSecret(s, "shop/db", leaked)
	snapshotOf(t, backups, 2)
	w.Stop(syscall.SIGTERM)
	testaid.Must(t, os.CopyFS(image, os.DirFS(data)))
	start()
	putSecret(s, "shop/db", "bmV3")
	purges(t, "purge secret/db -n shop --yes --from="+w.Endpoint)
	lose()
	records, _ := filepath.Glob(backups + "/.*.purge-*")
	if text, _ := os.ReadFile(cmp.Or(records...)); len(records) != 1 || !bytes.HasPrefix(text, []byte(agekey.Magic)) {
		t.Fatalf("the records are %v: %q", records, text)
	}

	testaid.Must(t, os.Rename(image, data))
	start()
	purges(t, "purge /other --ignore-not-found --yes --from="+w.Endpoint)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "lacks a purge", "--backup-identity-file")
	w.Stop(syscall.SIGTERM)
	start(private)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey, "~lacks a purge")

	lose()
	start(private, "--restore-if-empty")
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)

	lose()
	prints(t, clitest.ExitOK, "snapshot restore "+snapshotOf(t, backups, 2)+" --data-dir="+data+" "+private, "a purge of ", secretKey)
	w.Restart(t)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)
}

// TestPurgeWithReusedRevisions: after a restore that keeps the revision, the purge covers no new write.
func TestPurgeWithReusedRevisions(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	data, from := w.Dir+"/data", " -n shop --from="+w.Endpoint
	putSecret(s, "shop/db", leaked)
	putSecret(s, "shop/db", "YmFjaw==")
	earlier := s.Save(t.TempDir(), 3, 1)
	for range 5 {
		putSecret(s, "shop/db", "bmV3")
	}
	prints(t, clitest.ExitOK, "purge secret/db --yes"+from)
	w.Stop(syscall.SIGTERM)
	prints(t, clitest.ExitOK, "snapshot restore --force --bump-revision=0 "+earlier+" --data-dir="+data)
	w.Restart(t, "--history-retention=1h")
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey, "~erasing")
	if found := filesWithLeak(t, data); found != "" {
		t.Errorf("the value is back in:\n%s", found)
	}
	putSecret(s, "shop/db", "a2VwdA==")
	putSecret(s, "shop/db", "bmV3")
	s.CompactAll()
	prints(t, clitest.ExitOK, "get secret/db --show-secrets --revision=5"+from, "a2VwdA==")
}

// TestPurgedValueInLaterCopy: undoing a restore sets the revived value aside.
func TestPurgedValueInLaterCopy(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	data, command := w.Dir+"/data", "purge secret/db --yes -n shop --from="+w.Endpoint
	putSecret(s, "shop/db", leaked)
	earlier := s.Save(t.TempDir(), 2, 1)
	putSecret(s, "shop/db", "bmV3")
	prints(t, clitest.ExitOK, command)
	w.Stop(syscall.SIGTERM)
	prints(t, clitest.ExitOK, "restore --yes "+earlier+" --data-dir="+data)
	prints(t, clitest.ExitOK, "restore --yes "+data+"/before-restore-4 --data-dir="+data)
	w.Restart(t, "--history-retention=1h")
	clitest.Settles(t, clitest.ExitOK, w.Status, "has a purged version of "+secretKey, "~before-restore-4 ")
	prints(t, clitest.ExitOK, command, "Purged.")
	if found := filesWithLeak(t, data); found != "" {
		t.Errorf("the value remains in:\n%s", found)
	}
}

// TestUndeleteWarnsOfRevived: a join has closed its connection to the server by the time of the warning.
func TestUndeleteWarnsOfRevived(t *testing.T) {
	t.Parallel()
	w, s := withHistory(t)
	from := " -n shop --from=" + w.Endpoint
	putSecret(s, "shop/db", leaked)
	earlier := s.Save(t.TempDir(), 2, 1)
	putSecret(s, "shop/db", "bmV3")
	prints(t, clitest.ExitOK, "purge secret/db --yes"+from)
	w.Stop(syscall.SIGTERM)
	prints(t, clitest.ExitOK, "restore --yes "+earlier+" --data-dir="+w.Dir+"/data")
	w.Restart(t, "--history-retention=1h")
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)
	s.Remove(secretKey)
	for _, backup := range []string{"", " --from=" + earlier} {
		prints(t, clitest.ExitOK, "undelete secret/db --show-secrets"+from+backup, "a purged value that has returned")
	}
}

// TestMirroredPurge copies a record as make-mirror does.
func TestMirroredPurge(t *testing.T) {
	t.Parallel()
	for name, created := range map[string]int64{"of an earlier release": 0, "at another revision": 9, "at the same revision": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, s := withHistory(t)
			s.Set("/own", "precious")
			s.Set("/own", "")
			p := purge.Purge{Ranges: pack.Ranges{{From: "/"}}, Revision: 3, Created: created}
			if created == 9 { // it fits in every other way
				p.Spare("/own", 3)
				s.CompactAll()
			}
			key, value := p.Encode()
			s.Set(string(key), string(value))
			prints(t, clitest.ExitOK, "purge /other --ignore-not-found --yes --from="+w.Endpoint) // waits for the server
			s.Remove("/own")
			s.CompactAll()
			w.Stop(syscall.SIGTERM)
			w.Restart(t, "--history-retention=1h")
			prints(t, clitest.ExitOK, "purge /other --ignore-not-found --yes --from="+w.Endpoint)
			prints(t, clitest.ExitOK, "get /own --revision=2 --from="+w.Endpoint, "precious")
		})
	}
}

// TestPurgeAndUnknownOrigin: a snapshot that was saved by hand gets the purges of the data that it replaces, but a reset store does not.
func TestPurgeAndUnknownOrigin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	flags := []string{"--snapshot-schedule=@yearly", "--snapshot-dir=" + t.TempDir()}
	w, s := withHistory(t, flags...)
	data := w.Dir + "/data"
	putSecret(s, "shop/db", leaked)
	earlier := s.Save(t.TempDir(), 2, 1)
	testaid.Must(t, os.Rename(earlier, earlier+".saved"))
	putSecret(s, "shop/db", "bmV3")
	prints(t, clitest.ExitOK, "purge secret/db --yes -n shop --from="+w.Endpoint)
	w.Stop(syscall.SIGTERM)
	testaid.Must(t, os.RemoveAll(data))
	prints(t, clitest.ExitOK, "snapshot restore "+earlier+".saved --data-dir="+data)
	w.Restart(t, flags...)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)

	w.Stop(syscall.SIGTERM)
	prints(t, clitest.ExitOK, "reset --yes --no-copy --data-dir="+data)
	w.Restart(t, flags...)
	for range 2 { // the first one makes the server list its backups
		prints(t, clitest.ExitOK, "purge /other --ignore-not-found --yes --from="+w.Endpoint)
	}
	if all, err := s.Get(t.Context(), purge.Prefix, clientv3.WithPrefix()); err != nil || all.Count != 1 {
		t.Errorf("the records after a reset: %v, %v", all, err)
	}
}

// TestPurgeFindsSnapshot brings a purged value back where no lineage leads to the purge. A write that keeps the
// value does not clear the problem, even without a history.
func TestPurgeFindsSnapshot(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct{ commands, machine string }{
		"after a reset":   {"reset --yes SETTINGS; restore --yes SAVED SETTINGS", "a"},
		"a new machine":   {"restore --yes SAVED SETTINGS", "b"},
		"as with etcdutl": {"snapshot restore SAVED --data-dir=DATA", "b"},
		"an import":       {"import --from=SCHEDULED --to=DATA", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backups, saved := t.TempDir(), t.TempDir()+"/saved.db"
			flags := []string{"--snapshot-schedule=@every 1s", "--snapshot-retention=1000", "--snapshot-dir=" + backups, "--machine-name=a"}
			w, s := withHistory(t, flags...)
			data, command := w.Dir+"/data", "purge secret/db --yes -n shop --from="+w.Endpoint
			putSecret(s, "shop/db", leaked)
			scheduled := snapshotOf(t, backups, 2)
			testaid.Must(t, os.Link(scheduled, saved))
			putSecret(s, "shop/db", "bmV3")
			purges(t, command)
			w.Stop(syscall.SIGTERM)
			testaid.Must(t, os.RemoveAll(data))

			flags[0], flags[3] = "--snapshot-schedule=@yearly", "--machine-name="+c.machine
			words := strings.NewReplacer("SETTINGS", strings.Join(flags, " ")+" --data-dir="+data,
				"DATA", data, "SAVED", saved, "SCHEDULED", scheduled)
			for line := range strings.SplitSeq(c.commands, "; ") {
				prints(t, clitest.ExitOK, words.Replace(line))
			}
			w.Restart(t, flags...)
			clitest.Settles(t, clitest.ExitFailed, w.Status, "current again in "+secretKey)
			if c.machine == "b" {
				putSecret(s, "shop/db", leaked)
				s.CompactAll()
				w.Restart(t, append(flags, "--history-retention=0")...)
				clitest.Settles(t, clitest.ExitFailed, w.Status, "have returned in "+secretKey)
			}
			purges(t, command+" --keep-current")
			clitest.Settles(t, clitest.ExitOK, w.Status)
		})
	}
}

// TestPurgeIsSavedAtStop: the location comes back just before the stop.
func TestPurgeIsSavedAtStop(t *testing.T) {
	t.Parallel()
	backups := t.TempDir() + "/backups"
	testaid.Must(t, os.WriteFile(backups, nil, 0o600))
	w, s := withHistory(t, "--snapshot-schedule=@yearly", "--snapshot-dir="+backups)
	putSecret(s, "shop/db", leaked)
	prints(t, clitest.ExitFailed, "purge secret/db --yes -n shop --from="+w.Endpoint, "cannot save the record", "cannot be read")
	w.Signal(syscall.SIGSTOP)
	testaid.Must(t, os.Remove(backups))
	testaid.Must(t, os.Mkdir(backups, 0o700))
	w.Signal(syscall.SIGTERM)
	w.Stop(syscall.SIGCONT)
	if records, _ := filepath.Glob(backups + "/.*.purge-*"); len(records) != 1 {
		t.Errorf("the records are %v", records)
	}
}
