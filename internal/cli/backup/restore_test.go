package backup_test

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"
	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// site is a server with a configuration file.
type site struct {
	*clitest.Process
	t            *testing.T
	dir, restore string
	revision     int64 // the highest that a client has seen
}

func newSite(t *testing.T, settings ...string) *site {
	s := &site{t: t, dir: testaid.ShortDir(t)}
	text := "data-dir: DIR/data\nlisten-client-urls: unix://DIR/sock\n" + strings.Join(settings, "\n")
	testaid.Must(t, os.WriteFile(s.dir+"/yaml", []byte(strings.ReplaceAll(text, "DIR", s.dir)), 0o600))
	s.restore = "restore --config-file=" + s.dir + "/yaml "
	return s
}

func (s *site) start(flags ...string) {
	s.Process = clitest.StartProcess(s.t, s.dir, nil, append(flags, "--config-file=yaml")...)
}

func (s *site) stop() { s.Signal(syscall.SIGTERM); s.Ends() }

// swap waits for the start, expects the value old under a higher revision than ever, and writes next.
func (s *site) swap(old, next string) {
	s.t.Helper()
	if !s.Logged(clitest.Ready) {
		s.Says(clitest.Ready)
	}
	c := clitest.Connect(s.t, "unix://"+s.dir+"/sock")
	put, err := c.Put(s.t.Context(), "/k", next, clientv3.WithPrevKV())
	testaid.Must(s.t, errors.Join(err, c.Close()))
	if got := string(put.PrevKv.GetValue()); got != old || put.Header.Revision <= s.revision {
		s.t.Fatalf("%q at revision %d, want %q after %d", got, put.Header.Revision, old, s.revision)
	}
	s.revision = put.Header.Revision
}

func (s *site) save(file string) string {
	testaid.Must(s.t, os.MkdirAll(filepath.Dir(file), 0o700))
	clitest.MustRun(s.t, "snapshot", "save", file, "--endpoints=unix://"+s.dir+"/sock")
	return file
}

// shows runs a command in this process, and checks its exit code and output.
func shows(t *testing.T, want int, line string, texts ...string) string {
	t.Helper()
	stdout, stderr, code := clitest.Run(t, nil, strings.Fields(line)...)
	if code != want || !testaid.Shows(t, stdout+stderr, texts...) {
		t.Fatalf("keelson %s: exit code %d, want %d and %q:\n%s%s", line, code, want, texts, stdout, stderr)
	}
	return stdout
}

// advised returns the arguments of the restore that output gives after a label.
func advised(t *testing.T, output, label string) string {
	t.Helper()
	m := regexp.MustCompile(label + `\s+keelson restore (.*)`).FindStringSubmatch(output)
	if m == nil {
		t.Fatalf("no command after %q:\n%s", label, output)
	}
	return strings.Join(clitest.Words(m[1]), " ") + " --yes"
}

func TestRestoreAndUndo(t *testing.T) {
	t.Parallel()
	for name, datastore := range map[string]func(*testing.T) string{
		"sqlite":   func(*testing.T) string { return "sqlite" },
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"mysql":    func(t *testing.T) string { return mytest.ForTest(t).URL("keelson") },
	} {
		t.Run(name, func(t *testing.T) {
			tier.Gate(t)
			t.Parallel()
			s := newSite(t, "datastore: "+datastore(t), "snapshot-dir: DIR/data/snapshots", `snapshot-schedule: "@daily"`)
			s.start("--snapshot-dir=elsewhere")
			s.swap("", "saved")
			file := s.save(s.dir + "/data/snapshots/keelson-00000000000000aa-2-20260102T060000Z.db")
			s.swap("saved", "later")
			shows(t, clitest.ExitOK, "snapshot list --config-file="+s.dir+"/yaml", file)
			shows(t, clitest.ExitOK, s.restore+"--dry-run", "The backup is intact", "!warning")
			shows(t, clitest.ExitOK, s.restore+"--to="+s.dir+"/drill", "Restored", "!warning")
			shows(t, clitest.ExitFailed, s.restore+"--to="+s.dir+"/drill", "name a new directory")
			shows(t, clitest.ExitFailed, s.restore+"--yes", "a server uses it")
			s.stop()
			clitest.Prints(t, clitest.ExitFailed, s.restore, "0 keys removed, 1 reverted", "confirm with --yes")
			shows(t, clitest.ExitFailed, s.restore+"--yes --at=2026-01-01T00:00:00Z", "no backup has data from that time")
			out := shows(t, clitest.ExitOK, s.restore+"--yes", "Next: start keelson", "!warning")
			shows(t, clitest.ExitOK, s.restore+"--yes", "no keys", "before-restore-3")
			s.start()
			s.swap("saved", "restored")
			s.stop()
			shows(t, clitest.ExitOK, "restore "+advised(t, out, "To undo:"), "!warning")
			s.start()
			s.swap("later", "undone")
		})
	}
}

func TestRestoreChoosesAndSurvivesDamage(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	s := newSite(t, "continuous-backup: DIR/log", "backup-identity-file: DIR/key", "backup-encrypt-to: "+key.Recipient().String())
	testaid.Must(t, os.WriteFile(s.dir+"/key", []byte(key.String()), 0o600))
	s.start()
	s.swap("", "old")
	testaid.Eventually(t, "the data is recorded", func() bool { return lineage.Load(s.dir + "/data").Exists() })
	own := s.dir + "/data/snapshots/keelson-" + lineage.Load(s.dir+"/data").Series
	s.save(own + "-2-20260102T060000Z.db")
	s.swap("old", "shipped")
	clitest.Settles(t, clitest.ExitOK, s.restore+"--dry-run", "/log (verified)", "revision 3")
	shows(t, clitest.ExitOK, s.restore+"--dry-run --at=2026-01-03T00:00:00Z", ".db (verified)")
	s.stop()
	s.start("--continuous-backup=none", "--backup-encrypt-to=none")
	s.swap("shipped", "unshipped")
	newest := s.save(own + "-4-20990102T060000Z.db")
	s.stop()
	shows(t, clitest.ExitOK, s.restore+"--dry-run", newest)
	testaid.Must(t, os.Truncate(newest, 5000))
	testaid.Must(t, os.WriteFile(s.dir+"/data/keelson.db", []byte("remains"), 0o600))
	shows(t, clitest.ExitFailed, s.restore+"--yes", "nothing was changed", "keelson restore SOURCE")
	shows(t, clitest.ExitOK, s.restore+"--yes "+s.dir+"/log", "(unreadable)")
	if kept, err := os.ReadFile(s.dir + "/data/before-restore-0/keelson.db"); string(kept) != "remains" {
		t.Errorf("kept %q: %v", kept, err)
	}
	s.start()
	s.swap("shipped", "restored")
	clitest.Settles(t, clitest.ExitOK, "snapshot list "+s.dir+"/log", "--timeline=2")
}

func TestRestoreCluster(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes    int
		settings string
	}{
		"join":    {3, "join: unix://ALL/0,unix://ALL/1,unix://ALL/2\ncluster-size: 3\nwal-dir: DIR/wal"},
		"witness": {2, "join: unix://ALL/0,unix://ALL/1\ncluster-size: 2\nwitness: ALL/witness"},
		"listed":  {2, "initial-cluster: n0=unix://ALL/0,n1=unix://ALL/1\ncontinuous-backup: ALL/log"},
	} {
		t.Run(name, func(t *testing.T) {
			tier.Gate(t)
			if name != "listed" { // internal/simulation restores such clusters
				tier.Full(t)
			}
			t.Parallel()
			shared, nodes := testaid.ShortDir(t), make([]*site, c.nodes)
			testaid.Must(t, os.Mkdir(shared+"/witness", 0o700))
			for i := range nodes {
				nodes[i] = newSite(t, fmt.Sprintf("name: n%d\nlisten-peer-urls: unix://%s/%[1]d", i, shared), strings.ReplaceAll(c.settings, "ALL", shared))
			}
			startAll := func() {
				for _, n := range nodes {
					n.start()
				}
				for _, n := range nodes {
					n.Says(clitest.Ready)
				}
			}
			startAll()
			last, others := nodes[c.nodes-1], nodes[:c.nodes-1]
			nodes[0].swap("", "saved")
			restore := last.restore + "--yes " + nodes[0].save(shared+"/backup.db")
			if name == "listed" {
				clitest.Settles(t, clitest.ExitOK, last.restore+"--dry-run", "revision 2,")
				restore = last.restore + "--yes --revision=2"
			}
			nodes[0].swap("saved", "later")
			last.stop()
			shows(t, clitest.ExitFailed, restore, "/0 is running")
			for _, n := range others {
				n.stop()
			}
			next := advised(t, shows(t, clitest.ExitOK, restore, "!warning"), "node's settings:")
			if _, _, code := clitest.Run(t, nil, strings.Fields(last.restore+"--rejoin --yes")...); code == clitest.ExitOK {
				t.Fatal("--rejoin has emptied the restored node")
			}
			if name == "join" { // the others were forgotten
				others[0].start()
				others[0].ExpectExit()
				last.start()
				last.ExpectExit()
				last.Says("run keelson restore --rejoin on each")
				last.Ends()
				others[0].stop()
			}
			for _, n := range others {
				shows(t, clitest.ExitOK, n.restore+next, "before-restore-")
			}
			startAll()
			nodes[0].swap("saved", "restored")
		})
	}
}

// TestRestoreInstalledService is not parallel, since it changes the directory.
func TestRestoreInstalledService(t *testing.T) {
	s, root := newSite(t), clitest.Install(t, nil)
	t.Chdir(s.dir)
	t.Setenv("AWS_REGION", "")
	s.start()
	s.swap("", "saved")
	file := s.save(s.dir + "/daily/keelson-00000000000000aa-2-20260102T060000Z.db")
	s.stop()
	testaid.Must(t, os.RemoveAll(s.dir+"/data"))
	shows(t, clitest.ExitUsage, "restore --yes "+file, "pass the server's settings")
	shows(t, clitest.ExitOK, "restore --dry-run "+file, "intact")

	for name, text := range map[string]string{
		"usr/lib/systemd/system/keelson.service":      "[Service]\nUser=nobody\nExecStart=/usr/bin/keelson --data-dir=/overridden",
		"etc/systemd/system/keelson.service.d/a.conf": "ExecStart=\nExecStart=/usr/bin/keelson \\\n '--config-file=DIR/yaml'\nEnvironmentFile=-/missing\nEnvironmentFile=/env",
		"env": "# a comment\nAWS_REGION=moon\nKEELSON_SNAPSHOT_DIR=\"DIR/daily\"\n",
	} {
		testaid.WriteFiles(t, root, map[string]string{name: strings.ReplaceAll(text, "DIR/", s.dir+"/")})
	}
	shows(t, clitest.ExitFailed, "restore --yes --data-dir=other", "found no backup")
	shows(t, clitest.ExitOK, "restore --yes", s.dir+"/data (no data yet)", "systemctl start keelson")
	shows(t, clitest.ExitOK, "check", s.dir+"/data")
	shows(t, clitest.ExitOK, "repair --bump-revision=10", s.dir+"/data")
	shows(t, clitest.ExitOK, "snapshot save offline.db --offline", s.dir+"/data")
	shows(t, clitest.ExitOK, "snapshot list -o json", `"kind": "snapshot"`, `"time": "2026-01-02T06:00:00Z"`)
	shows(t, clitest.ExitOK, "verify offline.db data -o json", `"count": 0`)
	shows(t, clitest.ExitOK, "snapshot restore --name=b "+file, "b.keelson")
	shows(t, clitest.ExitOK, "repair --name=b --bump-revision=10", "b.keelson")
	shows(t, clitest.ExitUsage, "snapshot restore "+file, "run keelson restore")
	shows(t, clitest.ExitUsage, "", "systemctl start keelson")
	shows(t, clitest.ExitOK, "snapshot restore --data-dir=default.keelson "+file)
	shows(t, clitest.ExitOK, "check", s.dir+"/data")
	shows(t, clitest.ExitOK, "snapshot save beside.db --offline", s.dir+"/data")
	shows(t, clitest.ExitOK, "restore --yes --data-dir=data", "systemctl start keelson")
	if os.Getenv("AWS_REGION") != "moon" {
		t.Error("the S3 client lacks the variables of the unit")
	}
	owner := os.Getuid()
	if nobody, err := user.Lookup("nobody"); err == nil && owner == 0 {
		owner, _ = strconv.Atoi(nobody.Uid)
	}
	clitest.BelongTo(t, owner, s.dir+"/data")
	testaid.Must(t, os.Remove(root+"/env"))
	shows(t, clitest.ExitFailed, "restore --yes", map[bool]string{true: "correct them", false: "as root"}[os.Geteuid() == 0])
}

func TestRehearsalRefusesProductionSettings(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.start()
	s.swap("", "saved")
	drill := s.dir + "/drill"
	shows(t, clitest.ExitOK, s.restore+s.save(s.dir+"/backup.db")+" --to="+drill)
	s.stop()
	for _, cfg := range []embed.Config{
		{Backup: embed.BackupConfig{Schedule: "@daily"}},
		{Backup: embed.BackupConfig{Continuous: s.dir}},
		{Datastore: "postgres://u@127.0.0.1:1/production"},
		{Cluster: embed.ClusterConfig{ListenPeerURLs: []string{"unix://" + s.dir + "/peer"}}},
	} {
		if cfg.DataDir = drill; !strings.Contains(fmt.Sprint(cfg.Validate()), "is a rehearsal") {
			t.Errorf("%s %+v: %v", cfg.Datastore, cfg.Backup, cfg.Validate())
		}
	}
	s.start("--data-dir=" + drill)
	s.swap("saved", "rehearsed")
	s.stop()
	testaid.Must(t, os.Remove(drill+"/rehearsal"))
	s.start("--data-dir="+drill, "--snapshot-schedule=@daily")
	s.swap("rehearsed", "for real")
}

// An empty location may be a mount point, and the snapshot a day older than the backup on its volume.
func TestEmptyContinuousBackupIsNoReasonForSnapshot(t *testing.T) {
	t.Parallel()
	s := newSite(t, "snapshot-dir: DIR/daily", `snapshot-schedule: "@daily"`, "continuous-backup: "+t.TempDir())
	s.start("--continuous-backup=none", "--snapshot-dir=elsewhere")
	s.swap("", "saved")
	s.save(s.dir + "/daily/keelson-00000000000000aa-2-20260102T060000Z.db")
	s.stop()
	testaid.Must(t, os.RemoveAll(s.dir+"/data"))
	shows(t, clitest.ExitFailed, s.restore+"--yes", "check the location")
	s.start("--restore-if-empty", "--restore-origin=any")
	s.Says("keelson restore " + s.dir + "/daily")
	s.Ends()
	shows(t, clitest.ExitOK, s.restore+"--yes "+s.dir+"/daily", "Restored")
}

func TestRestoreKeepsHistoryInCopy(t *testing.T) {
	t.Parallel()
	s := newSite(t, "history-retention: 1h")
	s.start()
	s.swap("", "compacted")
	s.swap("compacted", "saved")
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, "unix://"+s.dir+"/sock").Compact(t.Context(), 3, clientv3.WithCompactPhysical())))
	file := s.save(s.dir + "/backup.db")
	s.stop()
	shows(t, clitest.ExitOK, s.restore+"--yes "+file, "is kept up to the restored state")
	clitest.Finds(t, s.dir+"/data", "compacted", "get", "/k", "--revision=2")
	clitest.Finds(t, s.dir+"/data/before-restore-3", "compacted", "get", "/k", "--revision=2")
}

func TestRestoreOverDamagedDatabase(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	url := pgtest.ForTest(t).URL("postgres")
	s := newSite(t, "datastore: "+url)
	s.start()
	s.swap("", "saved")
	restore := s.restore + "--yes " + s.save(s.dir+"/backup.db")
	db, err := pgx.Connect(t.Context(), url)
	testaid.Must(t, err)
	_, err = db.Exec(t.Context(), "UPDATE keelson.log SET key = 'x'")
	testaid.Must(t, errors.Join(err, db.Close(t.Context())))
	shows(t, clitest.ExitFailed, restore+" --no-copy", "a server uses it")
	s.stop()
	shows(t, clitest.ExitFailed, restore, "(damaged)", "add --no-copy")
	shows(t, clitest.ExitOK, restore+" --no-copy", "cannot be undone")
	s.start()
	s.swap("saved", "restored")
}

func TestExportOfOnlyMember(t *testing.T) {
	t.Parallel()
	s := newSite(t, "listen-peer-urls: unix://DIR/peer")
	s.start()
	s.swap("", "v")
	s.stop()
	shows(t, clitest.ExitOK, "export --from="+s.dir+"/data --to="+s.dir+"/out.db", "!warning")
}
