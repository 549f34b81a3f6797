package backup_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

func TestContinuousRestoreKeepsOwner(t *testing.T) {
	t.Parallel()
	_, location := stoppedBackup(t)
	dir, uid := t.TempDir(), os.Geteuid()
	if uid == 0 {
		uid = 4321
	}
	testaid.Must(t, os.Chown(dir, uid, -1))
	clitest.MustRun(t, "snapshot", "restore", location, "--data-dir", dir)
	clitest.BelongTo(t, uid, dir)
}

func TestNewerSnapshotIsMentioned(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	for _, revision := range []string{"2", "3"} {
		name := "keelson-0123456789abcdef-" + revision + "-" + time.Now().Add(time.Hour).UTC().Format("20060102T150405Z") + ".db"
		testaid.Must(t, os.WriteFile(location+"/"+name, nil, 0o600))
		if _, errs, code := clitest.Run(t, nil, "snapshot", "restore", location, "--dry-run"); code != 0 || strings.Contains(errs, name) != (revision == "3") {
			t.Errorf("with %s: exit code %d, %s", name, code, errs)
		}
	}
	server := clitest.StartProcess(t, p.dir, p.env, "--data-dir=new", "--machine-name=new", "--continuous-backup="+location,
		"--restore-if-empty", "--restore-origin=any", "--listen-client-urls=unix://"+p.dir+"/k.sock")
	server.Says("is newer than the restored state")
}

// TestStartupTakesNewerSnapshot: the continuous backup stopped before the data was lost, but the snapshots went on.
func TestStartupTakesNewerSnapshot(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]string{"intact": "ab", "damaged": "a"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			p, location := stoppedBackup(t)
			data, snapshots := "--data-dir="+p.dir+"/old", "--snapshot-dir="+p.dir+"/snapshots"
			server, c := p.serve(data, snapshots, "--snapshot-schedule=@every 1s", "--continuous-backup="+p.dir+"/elsewhere")
			put, err := c.Put(t.Context(), "b", "")
			testaid.Must(t, err)
			newer := func() []string {
				files, _ := filepath.Glob(fmt.Sprintf("%s/snapshots/keelson-*-%d-*.db", p.dir, put.Header.Revision))
				return files
			}
			testaid.Eventually(t, "a snapshot has the key", func() bool { return len(newer()) > 0 })
			kill(server)
			testaid.Must(t, os.RemoveAll(p.dir+"/old"))
			if state == "damaged" {
				for _, file := range newer() {
					testaid.Must(t, os.Truncate(file, 100))
				}
			}

			_, c = p.serve(data, snapshots, "--snapshot-schedule=@yearly", "--continuous-backup="+location, "--restore-if-empty")
			p.expect(c, want)
			p.put(c, location, "c")
			p.expectBackup(location, want+"c")
		})
	}
}

// TestStartupRepeatsBrokenDownload: a bad link is no reason to exit, or to take an older backup.
func TestStartupRepeatsBrokenDownload(t *testing.T) {
	for name, path := range map[string]string{"snapshot": "Z.db", "continuous backup": "/log/"} {
		t.Run(name, func(t *testing.T) {
			p, location := newSiteWithS3(t), "s3://backups/log"
			data, snapshots := "--data-dir="+p.dir+"/old", "--snapshot-dir=s3://backups/snapshots"
			server, c := p.serve(data, "--continuous-backup="+location)
			p.put(c, location, "a")
			kill(server)
			server, c = p.serve(data, snapshots, "--snapshot-schedule=@every 1s", "--continuous-backup="+p.dir+"/elsewhere")
			put, err := c.Put(t.Context(), "b", "")
			testaid.Must(t, err)
			testaid.Eventually(t, "a snapshot has the key", func() bool {
				out, _, _ := clitest.Run(t, nil, "snapshot", "list", "s3://backups/snapshots", "-o", "json")
				return strings.Contains(out, fmt.Sprintf("-%d-", put.Header.Revision))
			})
			kill(server)
			testaid.Must(t, os.RemoveAll(p.dir+"/old"))

			p.flaky.Store(&path)
			socket := "unix://" + p.dir + "/k.sock"
			server = clitest.StartProcess(t, p.dir, p.env, data, snapshots, "--snapshot-schedule=@yearly",
				"--continuous-backup="+location, "--restore-if-empty", "--listen-client-urls="+socket)
			server.Says("the backup location is unreachable; trying again")
			p.flaky.Store(nil)
			server.Says(clitest.Ready)
			p.expect(clitest.Connect(t, socket), "ab")
		})
	}
}

func TestRestoreUsesEndpointOfConfigFile(t *testing.T) {
	p, location := newSiteWithS3(t), "s3://backups/a"
	server, c := p.serve("--data-dir="+p.dir+"/old", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	testaid.Must(t, os.WriteFile(p.dir+"/c.yaml", []byte("snapshot-s3-endpoint: "+os.Getenv("AWS_ENDPOINT_URL_S3")), 0o600))
	newSiteWithS3(t) // the variable now names an empty server
	clitest.MustRun(t, "snapshot", "restore", location, "--config-file="+p.dir+"/c.yaml", "--data-dir="+p.dir+"/new")
}

// TestRestoreIntoUnnamedDatabase: keelson kine has another default database than the other commands.
func TestRestoreIntoUnnamedDatabase(t *testing.T) {
	t.Parallel()
	_, location := stoppedBackup(t)
	my, pg := mytest.ForTest(t), pgtest.ForTest(t)
	admin, err := pgx.Connect(t.Context(), pg.URL("postgres"))
	testaid.Must(t, err)
	_, err = admin.Exec(t.Context(), "CREATE DATABASE "+pgtest.User)
	testaid.Must(t, errors.Join(err, admin.Close(t.Context())))
	for url, warns := range map[string]bool{my.URL(""): true, my.URL("kubernetes"): false, pg.URL(""): true, pg.URL(pgtest.User, "schema=named"): false} {
		_, errs, code := clitest.Run(t, []string{"KEELSON_DATASTORE=" + url}, "snapshot", "restore", location)
		if code != 0 || strings.Contains(errs, "the URL names no database") != warns {
			t.Errorf("%s: exit code %d: %s", url, code, errs)
		}
	}
}

func TestTimeOfDayNamesYesterday(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), time.Now().UTC()
	zone := fmt.Sprintf("Etc/GMT%+d", now.Hour()-12) // there it is noon; the sign of these names is reversed
	want := "means yesterday: " + now.AddDate(0, 0, -1).Format(time.DateOnly) + "T23:59:00"
	check := func(args string, yesterday bool) {
		cmd := clitest.Command(dir, strings.Fields(args)...)
		cmd.Env = append(cmd.Env, "TZ="+zone)
		out, _ := cmd.CombinedOutput() // the directory has no data
		if strings.Contains(string(out), want) != yesterday || strings.Contains(string(out), "means yesterday") != yesterday {
			t.Errorf("keelson %s: want %q (%t), got %s", args, want, yesterday, out)
		}
	}
	check("snapshot restore --at=23:59 --data-dir="+dir+" "+dir, true)
	for _, command := range []string{"get cm --at", "diff --to-at", "log --since"} {
		check(command+"=23:59 --from="+dir, true)
		check(command+"=00:00 --from="+dir, false)
		check(command+"=24h --from="+dir, false)
	}
}

func TestInterruptBlamesNoStorage(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, command := range []string{"snapshot restore --data-dir=" + p.dir + "/new ", "snapshot status ", "get cm --from=", "undelete cm --from="} {
		var out strings.Builder
		if code := root.Run(ctx, strings.Fields(command+location), nil, &out, &out); code == clitest.ExitOK || !strings.Contains(out.String(), "keelson: interrupted") {
			t.Errorf("%s: exit code %d: %s", command, code, &out)
		}
	}
}

func TestMistakesWithContinuousBackup(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	restore := "snapshot restore --dry-run --data-dir=" + p.dir + "/new "
	p.says(restore+location+" --timeline=7", "there is no timeline 7")
	p.says("log --raw * --timeline=7 --from="+location, "there is no timeline 7")
	p.says("undelete cm/none --from="+location, "not found", "!(--from)")
	p.says(restore+location+" --at=2999-01-01", "is in the future", "!it is now")
	p.says(restore+location+"/timeline-00000001", "name its directory")
	for _, command := range []string{restore, "snapshot status "} {
		p.says(command+"S3://bucket/x", "use a directory or s3://")
	}
}

// The manual advises the time in milliseconds as the bump of a second restore. That fails if the
// first restore has added its own jump to such a bump.
func TestLargeBumpIncludesTheJump(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	location := p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+location)
	p.put(c, location, "a") // revision 2
	kill(server)
	server, c = p.serve(p.restored(location, "--bump-revision=1800000000000", "--mark-compacted"))
	defer kill(server)
	resp, err := c.Get(t.Context(), "a")
	testaid.Must(t, err)
	if got, want := resp.Header.Revision, int64(1_800_000_000_002); got != want {
		t.Errorf("the revision is %d, want %d", got, want)
	}
}

func TestRestoreIfEmptyInKineMode(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	env, socket := []string{"KEELSON_CONTINUOUS_BACKUP=" + location, "KEELSON_RESTORE_IF_EMPTY=true", "KEELSON_MACHINE_NAME=new"}, "unix://"+p.dir+"/kine.sock"
	env = append(env, "KEELSON_RESTORE_ORIGIN=any")
	server := clitest.StartProcess(t, p.dir, env, "kine", "--endpoint=sqlite://"+p.dir+"/state.db", "--listen-address="+socket, "--metrics-bind-address=0")
	server.Says("begins a new timeline")
	p.expect(clitest.Connect(t, socket), "a")
}

func TestStatusOfEmptyStore(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	_, c := p.serve("--data-dir="+p.dir+"/first", "--snapshot-schedule=@daily")
	clitest.Settles(t, 0, "status --endpoints="+c.Endpoints()[0], "none yet") // the first snapshot is not late
	_, c = p.serve("--data-dir="+p.dir+"/lost", "--continuous-backup="+location)
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+c.Endpoints()[0], "started empty, but its continuous backup has data", "keelson restore")
}
