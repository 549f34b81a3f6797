package backup_test

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// modelRetention is how many snapshots a site keeps.
const modelRetention = 3

// inEachWorld runs a test with each kind of backup on each datastore.
func inEachWorld(t *testing.T, datastores []string, test func(*world)) {
	var playing sync.WaitGroup // tests that set variables cannot be parallel
	for _, datastore := range datastores {
		for _, backups := range []string{"snapshots", "continuous"} {
			playing.Go(func() {
				t.Run(datastore+"-"+backups, func(t *testing.T) { test(newWorld(t, datastore, backups == "continuous")) })
			})
		}
	}
	playing.Wait()
}

// world has sites with one kind of datastore, and one bucket.
type world struct {
	*testing.T
	random     *rand.Rand
	dir        string
	datastore  string
	pg         *pgtest.Server
	my         *mytest.Server
	continuous bool
	names      int
	crowded    map[string]bool // the prefixes that several sites have used
}

// modelSite is a site, and what its operator believes.
type modelSite struct {
	machine, id, adapter  string // without an ID, each boot makes one
	place, prefix, origin string

	want  string   // the last write
	saved string   // the last write that is certainly backed up
	had   []string // all that it has served

	revision int64 // of the last write
	harmless bool  // nothing that has happened since its last start deserves an alarm
	kept     int   // how many snapshots of earlier machines and stores may stay
	restores int   // whose last snapshots may not have expired yet

	refusal advice.Code // why its last start needed the operator
}

func newWorld(t *testing.T, datastore string, continuous bool) *world {
	w := &world{
		T: t, random: testaid.NewRandom(t), dir: testaid.ShortDir(t), datastore: datastore,
		crowded: map[string]bool{}, continuous: continuous,
	}
	switch datastore {
	case "postgres":
		w.pg = pgtest.ForTest(t)
	case "mysql":
		w.my = mytest.ForTest(t)
	}
	return w
}

func (w *world) newSite(origin string) *modelSite {
	s := &modelSite{place: w.newPlace(""), prefix: w.name("site"), origin: origin}
	w.newMachine(s)
	return s
}

func (w *world) newMachine(s *modelSite) {
	s.machine, s.id, s.adapter = w.name("m"), w.name("id"), w.name("mac")
	if w.random.IntN(2) == 0 {
		s.id = ""
	}
}

func (w *world) name(kind string) string {
	w.names++
	return fmt.Sprint(kind, w.names)
}

// newPlace returns a data location with a copy of another one, or an empty one.
func (w *world) newPlace(from string) string {
	place := w.name("p")
	w.replace(place, from)
	return place
}

func (w *world) replace(place, from string) {
	if w.my != nil {
		w.replaceMySQL(place, from)
		return
	}
	if w.pg == nil {
		testaid.Must(w, os.RemoveAll(filepath.Join(w.dir, place)))
		if from != "" {
			testaid.Must(w, exec.Command("cp", "-a", filepath.Join(w.dir, from), filepath.Join(w.dir, place)).Run())
		}
		return
	}
	db, err := pgx.Connect(w.Context(), w.pg.URL("postgres"))
	testaid.Must(w, err)
	testaid.Eventually(w, "the stopped servers' sessions have ended", func() bool { // PostgreSQL waits only 5 s for them
		const query = "SELECT count(*) FROM pg_stat_activity WHERE datname IN ($1, $2)"
		var sessions int
		testaid.Must(w, db.QueryRow(w.Context(), query, place, from).Scan(&sessions))
		return sessions == 0
	})
	testaid.Must(w, clitest.ErrOf(db.Exec(w.Context(), "DROP DATABASE IF EXISTS "+place)))
	testaid.Must(w, clitest.ErrOf(db.Exec(w.Context(), "CREATE DATABASE "+place+" TEMPLATE "+cmp.Or(from, "template0"))))
	testaid.Must(w, db.Close(w.Context()))
}

func (w *world) replaceMySQL(place, from string) {
	db, err := sql.Open("mysql", w.my.DSN(""))
	testaid.Must(w, err)
	defer db.Close()
	var tables sql.NullString
	const list = "SELECT GROUP_CONCAT(table_name SEPARATOR ' ') FROM information_schema.tables WHERE table_schema = ? AND table_type != 'VIEW'"
	testaid.Must(w, db.QueryRow(list, from).Scan(&tables))
	statements := []string{"DROP DATABASE IF EXISTS " + place, "CREATE DATABASE " + place}
	for table := range strings.FieldsSeq(tables.String) {
		to, original := place+"."+table, from+"."+table
		statements = append(statements, "CREATE TABLE "+to+" LIKE "+original, "INSERT INTO "+to+" SELECT * FROM "+original)
	}
	for _, statement := range statements {
		testaid.Must(w, clitest.ErrOf(db.Exec(statement)))
	}
}

// database returns the URL of a site's database, or "" for SQLite.
func (w *world) database(s *modelSite) string {
	switch {
	case w.pg != nil:
		return w.pg.URL(s.place)
	case w.my != nil:
		return w.my.URL(s.place)
	}
	return ""
}

func (w *world) location(s *modelSite) string { return "s3://backups/" + w.Name() + "/" + s.prefix }

func (w *world) host(s *modelSite) system.Host {
	id, fileSystem, root := s.id, "ext4", filepath.Join(w.dir, w.name("root"))
	if id == "" {
		id, fileSystem = w.name("boot"), "tmpfs"
	}
	testaid.WriteFiles(w, root, map[string]string{
		"etc/machine-id": id, "proc/self/mounts": "root / " + fileSystem, "dev/shm/.keep": "",
		"sys/class/net/eth0/device": "", "sys/class/net/eth0/address": s.adapter, "sys/class/net/eth0/addr_assign_type": "0",
	})
	return system.Rooted(s.machine, root)
}

// run runs a command on the machine of a site, with its settings.
func (w *world) run(s *modelSite, command string) (stdout, stderr string, code int) {
	return clitest.RunOn(w.T, w.host(s), nil, append(strings.Fields(command), w.flags(s)...)...)
}

func (w *world) flags(s *modelSite) []string {
	location := w.location(s)
	flags := []string{
		fmt.Sprintf("--data-dir=%s/%s/data", w.dir, s.place),
		fmt.Sprintf("--listen-client-urls=unix://%s/%s.sock", w.dir, s.machine),
		fmt.Sprint("--snapshot-retention=", modelRetention), "--snapshot-schedule=@every 1s", "--snapshot-dir=" + location + "/daily",
		"--history-retention=1h", "--restore-if-empty", "--restore-origin=" + s.origin,
	}
	if w.continuous {
		flags = append(flags, "--continuous-backup="+location+"/log", "--continuous-backup-interval=20ms")
	}
	if url := w.database(s); url != "" {
		flags = append(flags, "--datastore="+url)
	}
	return flags
}

// recover runs restore or reset. If restore cannot choose, the operator starts over.
func (w *world) recover(s *modelSite, command string) {
	out, errs, code := w.run(s, command+" --yes")
	w.Logf("%s\n%s%s", command, out, errs)
	switch {
	case code != 0 && command == "restore" && strings.Contains(errs, "keelson restore SOURCE"):
		w.recover(s, "reset")
		return
	case code != 0:
		w.FailNow()
	}
	s.want = ""
	if command == "reset" {
		s.kept += 2*modelRetention + s.restores // also those of its earlier IDs
	} else {
		from := cmp.Or(w.database(s), fmt.Sprintf("%s/%s/data", w.dir, s.place))
		value, _, _ := clitest.Run(w.T, nil, "get", "/k", "--from="+from)
		s.want = strings.TrimSpace(value)
		if !slices.Contains(s.had, s.want) && !strings.Contains(out, "belongs to another machine") {
			w.Fatalf("restore has not said that %q is foreign", s.want)
		}
	}
}

// start returns the endpoint of the running site, or why its server has refused to start.
func (w *world) start(s *modelSite) (endpoint string, stop func(), _ error) {
	settings := cli.AddDataFlags(new(cobra.Command))
	testaid.Must(w, errors.Join(settings.Flags.Parse(w.flags(s)), settings.Config.Read(settings.Flags, nil)))
	settings.Config.Server.Logger, settings.Config.Server.Host = testaid.NoLog(), w.host(s)
	server, err := embed.Start(w.Context(), settings.Config.Server)
	if err != nil {
		return "", nil, err
	}
	stop = func() { _ = server.Close() }
	select {
	case <-server.Ready():
		return server.Endpoint(), stop, nil
	case <-server.Done():
		defer stop()
		return "", nil, server.Err()
	}
}

// connect starts a site that must not refuse.
func (w *world) connect(s *modelSite) (endpoint string, _ *clientv3.Client, stop func()) {
	endpoint, stop, err := w.start(s)
	testaid.Must(w, err)
	w.Cleanup(stop)
	return endpoint, clitest.Connect(w.T, endpoint), stop
}

// boot runs a site for a while. It returns what the site has served first.
func (w *world) boot(s *modelSite, meanwhile func()) (served string) {
	endpoint, stop, err := w.start(s)
	s.refusal = advice.CodeOf(err)
	if err != nil {
		w.Log(err)
		if !slices.Contains([]advice.Code{service.ErrElsewhere, service.ErrSeveral, service.ErrForeign, service.ErrLogLacks}, s.refusal) {
			w.FailNow()
		}
		w.recover(s, []string{"restore", "reset"}[w.random.IntN(2)])
		endpoint, stop, err = w.start(s)
		testaid.Must(w, err)
	}
	defer stop()
	c := clitest.Connect(w.T, endpoint)
	defer c.Close()
	served = w.read(c)
	w.Logf("%s serves %q", s.machine, served)
	if served != s.want {
		clitest.Settles(w.T, clitest.ExitFailed, "status --endpoints="+endpoint, "To accept the current data")
		if slices.Contains(s.had, served) && s.refusal == "" && !w.crowded[s.prefix] {
			testaid.Eventually(w, "old data has a new revision", func() bool {
				got, err := c.Get(w.Context(), "/k")
				return err == nil && got.Header.Revision > s.revision
			})
		}
	}
	if served != "" && served != s.want && s.origin == "own" && !slices.Contains(s.had, served) {
		w.Fatal("that is another site's data")
	}
	s.had = append(s.had, served)
	w.write(s, c)
	w.awaitSnapshot(s, c)
	s.saved = s.want
	if s.harmless {
		w.expectHealthy(s, endpoint)
	}
	testaid.Eventually(w, "the data is recorded, and nothing is left to acknowledge", func() bool {
		out, _, _ := clitest.Run(w.T, nil, "status", "--acknowledge", "-o=json", "--timeout=20s", "--endpoints="+endpoint)
		return strings.Contains(out, `"backup_id"`) && !strings.Contains(out, `"notices"`)
	})
	if meanwhile != nil {
		meanwhile()
	}
	w.write(s, c)
	return served
}

func (w *world) read(c *clientv3.Client) (served string) {
	testaid.Eventually(w, "a read", func() bool {
		got, err := c.Get(w.Context(), "/k")
		if err == nil && got.Count > 0 {
			served = string(got.Kvs[0].Value)
		}
		return err == nil
	})
	return served
}

func (w *world) write(s *modelSite, c *clientv3.Client) int64 {
	s.want = w.name(s.machine + "-write")
	s.had = append(s.had, s.want)
	testaid.Eventually(w, "a write", func() bool {
		put, err := c.Put(w.Context(), "/k", s.want)
		if err == nil {
			s.revision = put.Header.Revision
		}
		return err == nil
	})
	return s.revision
}

// awaitSnapshot waits for a snapshot of the current data. A server that notices a rollback raises its revision meanwhile.
func (w *world) awaitSnapshot(s *modelSite, c *clientv3.Client) {
	testaid.Eventually(w, "a snapshot", func() bool {
		time.Sleep(200 * time.Millisecond) // a listing is expensive
		now, err := c.Get(w.Context(), "/k")
		if err != nil {
			return false
		}
		out, _, _ := clitest.Run(w.T, nil, "snapshot", "list", w.location(s)+"/daily")
		return regexp.MustCompile(fmt.Sprintf(`-%d-\S+ .* on %s\b`, now.Header.Revision, s.machine)).MatchString(out)
	})
}

// awaitNextSecond lets the whole seconds of the backups' times fall before the next start.
func awaitNextSecond() {
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
}

// expectHealthy checks that a site raises no alarm. Alone in its prefix, it must also be one site within its retention.
func (w *world) expectHealthy(s *modelSite, endpoint string) {
	alarm := `"notices"`
	if w.crowded[s.prefix] {
		alarm = strconv.Quote(string(notice.Rollback))
	}
	if out, _, _ := clitest.Run(w.T, nil, "status", "-o=json", "--timeout=20s", "--endpoints="+endpoint); strings.Contains(out, alarm) {
		w.Fatalf("a false alarm:\n%s", out)
	}
	if w.crowded[s.prefix] {
		return
	}
	testaid.Eventually(w, "one site within its retention", func() bool {
		time.Sleep(200 * time.Millisecond) // a listing is expensive
		snapshots, _, _ := clitest.Run(w.T, nil, "snapshot", "list", w.location(s)+"/daily")
		sites, _, _ := clitest.Run(w.T, nil, "snapshot", "list", "--recursive", w.location(s))
		return strings.Count(snapshots, ".db ") <= modelRetention+s.kept && strings.Count(sites, "lineage ") == 1
	})
}
