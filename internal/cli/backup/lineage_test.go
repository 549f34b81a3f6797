package backup_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/cli/backup"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// packagedSite has the package's backup settings, with a faster schedule.
func packagedSite(t *testing.T, machine, backups string, settings ...string) *site {
	return newSite(t, append(settings, "machine-name: "+machine, "snapshot-dir: "+backups, `snapshot-schedule: "@every 1s"`, "restore-if-empty: true", "restore-origin: own")...)
}

// live starts the server, swaps its value, and waits for a snapshot.
func (s *site) live(old, next string, flags ...string) {
	s.t.Helper()
	s.start(flags...)
	s.swap(old, next)
	s.AwaitLog(fmt.Sprintf("-%d-20", s.revision))
}

// refuses returns the error with which the server exits.
func (s *site) refuses(text string, flags ...string) string {
	s.t.Helper()
	s.start(flags...)
	line := s.Says(text)
	if s.Ends() == clitest.ExitOK {
		s.t.Fatal("the server has not failed")
	}
	return line
}

func (s *site) status() string { return "status --timeout=20s --endpoints=unix://" + s.dir + "/sock " }
func (s *site) reset() string  { return "reset --config-file=" + s.dir + "/yaml " }
func (s *site) loseDisk()      { testaid.Must(s.t, os.RemoveAll(s.dir+"/data")) }

func TestChangedLocationNamesTheData(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := packagedSite(t, "a", t.TempDir())
	s.live("", "first")
	s.stop()
	for _, changed := range []string{"--data-dir=" + s.dir + "/new", "--datastore=" + pgtest.ForTest(t).URL("postgres")} {
		command := regexp.MustCompile(`move the data with: (.*?)\. To use`).FindStringSubmatch(s.refuses("this machine's data is in", changed))[1]
		if args, ok := strings.CutPrefix(command, "keelson restore "); ok {
			shows(t, clitest.ExitOK, s.restore+"--yes "+changed+" "+args, "!Caution")
			s.live("moved", "in the database", changed)
		} else {
			testaid.Must(t, exec.Command("sh", "-c", command).Run())
			s.live("first", "moved", changed)
		}
		clitest.Settles(t, clitest.ExitOK, s.status(), "!other store")
		s.stop()
	}
}

// TestImportContinuesTheBackup moves a server with the package's settings to PostgreSQL.
func TestImportContinuesTheBackup(t *testing.T) {
	t.Parallel()
	for _, from := range []string{"data", "sock", "saved.db"} {
		t.Run(from, func(t *testing.T) {
			tier.Gate(t)
			if from != "data" {
				tier.Full(t)
			}
			t.Parallel()
			backup, database := t.TempDir(), pgtest.ForTest(t).URL("postgres")
			s := packagedSite(t, "a", t.TempDir(), "continuous-backup: "+backup)
			s.live("", "first")
			clitest.Settles(t, clitest.ExitOK, "get --raw /k --from="+backup, "first")
			s.save(s.dir + "/saved.db")
			move := "import --from=" + s.dir + "/" + from + " --to=" + database
			if from == "sock" {
				shows(t, clitest.ExitOK, move)
				s.stop()
			} else {
				s.stop()
				shows(t, clitest.ExitOK, move)
			}
			s.live("first", "moved", "--datastore="+database)
			clitest.Settles(t, clitest.ExitOK, "get --raw /k --from="+backup, "moved")
			clitest.Settles(t, clitest.ExitOK, s.status(), "!other store")
		})
	}
}

func TestRestoreAtStartupIsReported(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := packagedSite(t, "a", t.TempDir(), "snapshot-retention: 100", "continuous-backup: "+t.TempDir())
	s.live("", "original")
	s.stop()
	testaid.Must(t, os.Rename(s.dir+"/data", s.dir+"/volume"))
	for _, old := range []string{"original", "interim"} { // it survives a restart
		s.live(old, "interim")
		shows(t, clitest.ExitFailed, s.status(), "found no data", "/data on a", "status --acknowledge")
		s.stop()
	}
	s.loseDisk()
	testaid.Must(t, os.Rename(s.dir+"/volume", s.dir+"/data"))
	s.start()
	s.AwaitLog("the revision was raised")
	s.swap("original", "back")
	s.AwaitLog(fmt.Sprintf("-%d-20", s.revision))
	out := clitest.Settles(t, clitest.ExitFailed, s.status(), "other data took its place", "--timeline=2")
	shows(t, clitest.ExitOK, s.restore+"--dry-run "+regexp.MustCompile(`\S+\s+--timeline=2`).FindString(out), "is intact")
	shows(t, clitest.ExitOK, s.restore+"--dry-run", fmt.Sprintf("revision %d,", s.revision), "is intact", "made to other data")
	clitest.Settles(t, clitest.ExitOK, s.status()+"--acknowledge")
	s.stop()
	s.live("back", "later")
	clitest.Settles(t, clitest.ExitOK, s.status())
}

func TestSecondSiteInOneLocation(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backups := t.TempDir()
	a, b := packagedSite(t, "a", backups), packagedSite(t, "b", backups)
	a.live("", "of a")
	b.refuses("/data on a")
	shows(t, clitest.ExitOK, b.restore+"--dry-run", "belongs to another machine", "/data on a", "!is intact")
	clitest.Prints(t, clitest.ExitFailed, b.restore+"--to="+b.dir+"/drill", "confirm with --yes")
	shows(t, clitest.ExitOK, b.reset()+"--yes")
	b.live("", "of b")
	clitest.Settles(t, clitest.ExitOK, a.status(), "1 other store", "/data on b")
	shows(t, clitest.ExitOK, a.status()+"--acknowledge", "!other store")
	shows(t, clitest.ExitOK, "snapshot list -r "+filepath.Dir(backups), "/data on a", "/data on b")
	shows(t, clitest.ExitFailed, "snapshot list -r -o json --max-age=1ns "+backups, `"state": "overdue"`, "2 of 2 sites")
	clitest.Settles(t, clitest.ExitFailed, "undelete configmap/none --from=unix://"+b.dir+"/sock", "keelson-"+lineage.Load(b.dir+"/data").Series+"-*")
	a.stop()
	a.loseDisk()
	a.live("of a", "again")
	packagedSite(t, "c", backups).refuses("backups of different data", "--restore-origin=any")
}

func TestResetAndUndo(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for name, datastore := range map[string]func(*testing.T) string{
		"sqlite":   func(*testing.T) string { return "sqlite" },
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"mysql":    func(t *testing.T) string { return mytest.ForTest(t).URL("keelson") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := t.TempDir()
			s := packagedSite(t, "a", t.TempDir(), "datastore: "+datastore(t), "continuous-backup: "+log)
			s.live("", "old")
			nodetest.AwaitShipped(t, log, s.revision)
			shows(t, clitest.ExitOK, s.reset()+"--dry-run", "nothing was changed")
			shows(t, clitest.ExitFailed, s.reset()+"--yes", "a server uses it")
			s.stop()
			clitest.Prints(t, clitest.ExitFailed, s.reset(), "confirm with --yes")
			out := shows(t, clitest.ExitOK, s.reset()+"--yes", "!warning")
			shows(t, clitest.ExitFailed, s.restore+"--yes", "was reset")
			s.live("", "new")
			nodetest.AwaitShipped(t, log, s.revision)
			clitest.Settles(t, clitest.ExitOK, s.status(), "!other store")
			if sites := shows(t, clitest.ExitOK, "snapshot list -r "+filepath.Dir(log)); strings.Count(sites, " on a ") != 1 {
				t.Errorf("want one site:\n%s", sites)
			}
			shows(t, clitest.ExitOK, s.restore+"--dry-run --timeline=1", "another lineage", "revision 2,")
			s.stop()
			shows(t, clitest.ExitOK, "restore "+advised(t, out, "To undo:"))
			s.live("old", "undone")
			nodetest.AwaitShipped(t, log, s.revision)
		})
	}
}

func TestSnapshotsExpireAcrossRestores(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backups := t.TempDir()
	s := packagedSite(t, "a", backups, "snapshot-retention: 2")
	s.live("", "first")
	s.stop()
	s.loseDisk()
	s.start("--snapshot-schedule=@yearly")
	s.Says(clitest.Ready)
	clitest.Settles(t, clitest.ExitFailed, s.status(), "a snapshot from before the last restore")
	s.stop()
	s.live("first", "second")
	testaid.Eventually(t, "the snapshots from before the restore have expired", func() bool {
		old, _ := filepath.Glob(backups + "/keelson-*-[12]-*")
		return len(old) == 0
	})
}

// TestOldCopyOnAnotherMachine: it may be a clone, so it gets only a warning, whose advice this test follows.
func TestOldCopyOnAnotherMachine(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	backups := t.TempDir()
	a, b := packagedSite(t, "a", backups), packagedSite(t, "b", backups)
	a.live("", "old")
	a.stop()
	testaid.Must(t, exec.Command("cp", "-a", a.dir+"/data", b.dir).Run())
	a.live("old", "later")
	a.stop()
	b.live("old", "diverged")
	out := clitest.Settles(t, clitest.ExitOK, b.status(), "has backed up later writes", "/data on a")
	if b.revision != a.revision {
		t.Errorf("a clone's revision was raised to %d", b.revision)
	}
	shows(t, clitest.ExitOK, "snapshot list -r --max-age=1h "+backups, "/data on a", "/data on b")
	b.stop()
	shows(t, clitest.ExitOK, b.restore+"--dry-run", "to get those instead")
	shows(t, clitest.ExitOK, b.restore+"--yes "+regexp.MustCompile(`\S+\.db`).FindString(out))
	b.live("later", "continued")
	clitest.Settles(t, clitest.ExitOK, b.status(), "!later writes", "!other store")
}

// TestRetire moves a disk through many machines, follows the warning about their snapshots, and then retires the site.
func TestRetire(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	root := t.TempDir()
	testaid.Must(t, os.Mkdir(root+"/log", 0o700))
	s := packagedSite(t, "m0", root+"/daily", "continuous-backup: "+root+"/log")
	neighbor := packagedSite(t, "n", root+"/neighbor")
	neighbor.live("", "v")
	s.live("", "v")
	for i := 1; i <= 8; i++ {
		s.stop()
		s.live("v", "v", fmt.Sprint("--machine-name=m", i))
	}
	sites := func(want ...string) {
		if out := shows(t, clitest.ExitOK, "snapshot list -r --max-age=1h "+root, want...); strings.Count(out, "lineage") != len(want) {
			t.Errorf("want only %q:\n%s", want, out)
		}
	}
	ids := regexp.MustCompile(`\s[0-9a-f]{16}`)
	_, advice, _ := strings.Cut(clitest.Settles(t, clitest.ExitOK, s.status(), "8 earlier machines", "!other store"), "retire")
	retire := "snapshot retire " + root + "/daily" + strings.Join(ids.FindAllString(advice, 8), "")
	shows(t, clitest.ExitOK, retire+" --dry-run", "/data on m0", "nothing was changed")
	clitest.Prints(t, clitest.ExitFailed, retire, "confirm with --yes")
	shows(t, clitest.ExitOK, retire+" --yes")
	clitest.Settles(t, clitest.ExitOK, s.status(), "!earlier machines")
	sites("on m8", "on n")
	s.stop()

	shows(t, clitest.ExitFailed, "snapshot retire --yes "+root+" m8", "no backup with the ID")
	retire = "snapshot retire --yes " + root + " " + strings.ToUpper(lineage.Load(s.dir+"/data").Series)
	refusal := clitest.Prints(t, clitest.ExitFailed, retire, "name those IDs as well")
	for _, m := range regexp.MustCompile(`( [0-9a-f]{16}) \(origin`).FindAllStringSubmatch(refusal, -1) {
		retire += m[1]
	}
	shows(t, clitest.ExitFailed, retire, "add --force")
	shows(t, clitest.ExitOK, retire+" --force", "and the continuous backup")
	sites("on n")
	if left, _ := filepath.Glob(root + "/[dl]*/*"); len(left) > 0 {
		t.Errorf("these files are left: %q", left)
	}
}

func TestDryRunChangesNothing(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	s := packagedSite(t, "a", "DIR/daily")
	s.live("", "saved")
	s.swap("saved", "in the journal")
	s.Signal(syscall.SIGKILL)
	s.Ends()
	sums := func() string {
		out, err := exec.Command("find", s.dir, "-type", "f", "!", "-name", "*reserve*", "!", "-name", "*.lock", "-exec", "cksum", "{}", "+").Output()
		testaid.Must(t, err)
		return string(out)
	}
	before := sums()
	shows(t, clitest.ExitOK, s.restore+"--dry-run", "is intact")
	shows(t, clitest.ExitOK, s.reset()+"--dry-run")
	shows(t, clitest.ExitOK, s.restore+"--dry-run --datastore=postgres://u@/gone?host="+s.dir, "is intact", "needs the database")
	if after := sums(); after != before {
		t.Errorf("before:\n%safter:\n%s", before, after)
	}
}

func TestOtherStore(t *testing.T) {
	tier.Gate(t)
	s := packagedSite(t, "a", t.TempDir(), "continuous-backup: "+t.TempDir())
	clitest.Install(t, map[string]string{clitest.Unit: "ExecStart=keelson --config-file=" + s.dir + "/yaml"})
	expect := func(id string, want bool) {
		t.Helper()
		if other, err := backup.OtherStore(clitest.Context(t), id); err != nil || (other != "") != want {
			t.Errorf("%q, %v", other, err)
		}
	}
	expect("", false)
	s.live("", "old")
	s.stop()
	expect("", true)
	expect(lineage.Load(s.dir+"/data").Data, false)
	shows(t, clitest.ExitOK, "reset --yes")
	expect("", false)
}
